"""Images, tables and outputs in object storage, through fsspec. Other code calls `storage`."""
