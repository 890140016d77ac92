"""`python -m stopgrad`."""

from stopgrad.cli import program

program()
