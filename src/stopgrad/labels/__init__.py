"""The record of labels: one reader and one writer for the page, ``--suggest``, `classify` and `refit`."""
