"""Images, tables and outputs in object storage, through fsspec. Other code uses them through `places`."""
