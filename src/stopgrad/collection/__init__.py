"""`stopgrad classify`, `label`, `search` and `duplicates`: ``answers/`` applied to runs and files."""
