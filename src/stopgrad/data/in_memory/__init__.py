"""Take images out of Python objects: lists, arrays, data sets and tables."""
