"""How a table of labels and its history store a person's answers."""

from typing import NamedTuple

GIVEN, CHOSEN, RANDOM, CONFIRMED, SKIPPED = ASKED = ("", "chosen", "random", "confirmed", "skipped")
"""How an image was asked for. `GIVEN` labels come from elsewhere, `CONFIRMED` ones from a grid."""


class Entry(NamedTuple):
    """An image's label, "" for none, and one of `ASKED`."""

    label: str = ""
    asked: str = GIVEN
