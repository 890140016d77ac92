"""The files that say where objects are. Each module reads a format, and writes it again with our classes."""
