"""Measurements of speed, memory and accuracy, a folder for each subject. See README.md."""
