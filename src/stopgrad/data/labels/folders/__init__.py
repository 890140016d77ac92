"""Read labels, groups and splits from the names of folders, and from the tables in them."""
