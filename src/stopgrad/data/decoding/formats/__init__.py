"""File formats. Each opens a file as a `Raster`, which `raster.py` turns into pixels."""
