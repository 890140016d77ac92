"""Read labels, groups and given splits from the names of folders and from tables."""
