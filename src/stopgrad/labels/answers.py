"""Turn what a person has answered into the entries of a table."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from stopgrad.classifiers.labels import CONFIRMED, RANDOM, RESERVED, SKIPPED, Entry
from stopgrad.data.labels.tracking.lines import Line, class_name
from stopgrad.data.labels.tracking.table import Conflict
from stopgrad.data.labels.typed import class_key, is_doubt
from stopgrad.data.settings import DataSettings
from stopgrad.errors import UsageError
from stopgrad.labels.lots import Draw


def means_unsure(typed: str, classes: Iterable[str], settings: DataSettings) -> bool:
    """Whether a name that was typed is a doubt, and none of the ``classes``."""
    keys = set(map(class_key, classes))
    return class_key(typed) not in keys and is_doubt(typed, keys, settings.label_kind == "classes")


class Answering(NamedTuple):
    """The present ``lines`` of the images with these ``ids``, and ``classes`` that keep their spelling."""

    ids: Sequence[str]
    lines: Mapping[int, Line]
    classes: Collection[str]
    draw: Draw
    settings: DataSettings

    def entries(
        self, changes: Mapping[int, Entry], before: Mapping[int, str], exactly: bool
    ) -> dict[int, Entry]:
        """Return the entries to write. For the arguments and the errors, see `Record.save`."""
        existing, spelled = {line.label for line in self.lines.values()}, {}
        for row, (label, asked) in changes.items():
            if label and not exactly and label not in existing:
                is_unsure = means_unsure(label, self.classes, self.settings)
                label, asked = ("", SKIPPED) if is_unsure else (class_name(label, self.classes), asked)
            now, is_reserved = self.lines.get(row, Line("", "")), self.draw.lots[row] < RESERVED
            # such an answer is blind, so the label was not shown
            is_asked_again = now.asked == CONFIRMED and asked in (RANDOM, SKIPPED) and is_reserved
            if now.label not in (before.get(row, ""), label) and not is_asked_again:
                name = self.ids[row]
                raise Conflict(f"Not saved: {name} has meanwhile been labelled '{now.label}' elsewhere.")
            if label and now.label and not is_asked_again and not (exactly and asked == CONFIRMED):
                asked = now.asked  # a correction does not change how the image was picked
            elif asked == RANDOM != now.asked and not is_reserved and not exactly:
                raise UsageError(f"{self.ids[row]} is not in the random sample")
            spelled[row] = Entry(label, asked)
        return spelled
