"""The text of `stopgrad --help`: where to begin, and the commands by task."""

from typing import Any

from typer.core import TyperGroup

# A paragraph that begins with \b keeps its lines.
INTRODUCTION = """Sort a folder of images into classes from a few labels, or turn the images into vectors.

\b
From the folder photos to the class of every image:
  stopgrad label photos --labels labels.csv --out runs/first
  stopgrad classify runs/first --out classes.csv --counts classes-shares.csv --report classes.html

A run, such as runs/first, is a folder with an encoder for your images. Most commands take one.
`stopgrad COMMAND --help` explains a command.
"""

GROUPS = {
    "Classify": ("label", "classify", "finetune", "profile"),
    "Vectors": ("adapt", "refit", "search", "duplicates", "embed", "export"),
    "Train": ("pretrain", "sweep", "diagnose", "compare", "probe", "methods", "settings", "selftest"),
    "Research": ("theory", "reproduce", "explore", "cite"),
}


class CommandsByTask(TyperGroup):
    """Lists the commands under the headings of `GROUPS`."""

    def format_commands(self, ctx: Any, formatter: Any) -> None:
        """Write a section for each group, with the first sentence of each command's help."""
        width = max(map(len, self.commands))
        for heading, names in GROUPS.items():
            rows = [(name.ljust(width), self.commands[name].get_short_help_str(200)) for name in names]
            with formatter.section(heading):
                formatter.write_dl(rows)
