"""Everything that is measured on a GPU, by one command that ends in time."""
