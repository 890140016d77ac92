"""Divide images into train, validation and test parts, and store this division."""
