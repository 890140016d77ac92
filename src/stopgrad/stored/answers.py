"""How a table of labels and its history store a person's answers."""

from typing import NamedTuple

ASKED = ("", "chosen", "random", "confirmed", "skipped", "audit", "directed")
"""How an image was asked for. `GIVEN` labels come from elsewhere, `CONFIRMED` ones from a grid."""
GIVEN, CHOSEN, RANDOM, CONFIRMED, SKIPPED, AUDITED, DIRECTED = ASKED


class Entry(NamedTuple):
    """An image's label, "" for none, and one of `ASKED`."""

    label: str = ""
    asked: str = GIVEN
