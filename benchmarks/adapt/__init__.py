"""`stopgrad adapt` beside what users would do instead; see `__main__`."""
