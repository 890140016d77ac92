"""`stopgrad sweep`: a user's grid of methods, settings and seeds, and its tables. Start at ``job.py``."""
