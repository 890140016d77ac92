"""Keeps programs working that were written for earlier releases.

`table.py` lists everything that has changed. `imports.py` applies it to each module as it is imported,
`command_line.py` to flags and `settings.py` to settings. `restored/` holds the code that old calls need.
"""
