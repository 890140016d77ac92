"""What was read, in a few lines for plans and logs."""

from collections.abc import Sequence
from typing import Any

from stopgrad._utils.files import JsonObject
from stopgrad._utils.resize import Fit
from stopgrad.data.skipped import Skipped, summarise
from stopgrad.data.usual_names import counted, some


def describe(read: JsonObject | None, skipped: Sequence[Skipped] = ()) -> list[str]:
    """Return lines about classes, splits, pixels and skipped files; ``read`` is `Partition.to_dict`."""
    if not read:
        return []
    classes = [f"{name} ({sum(counts.values()):,})" for name, counts in read["classes"].items()]
    bare = f"; {counted(read['unlabelled'])} without a label" if read["unlabelled"] else ""
    drawn = {"val", "test"} - set(read["given"])
    splits = [
        f"{count:,} {name}{' (drawn)' * (name in drawn)}" for name, count in read["splits"].items() if count
    ]
    groups = f"; {counted(read['groups'], 'group')}, each in one split" if read["groups"] else ""
    return [
        f"{len(classes):,} classes: {some(classes, 10)}{bare}" if classes else "no classes",
        f"splits: {', '.join(splits)}{groups}",
        *([f"pixels: {read['pixels']}"] if read.get("pixels") else []),
        *([f"skipped: {summarise(skipped)}"] if skipped else []),
        *(f"note: {note}" for note in read["notes"]),
    ]


def crop_notes(oblong: Sequence[float], fit: Fit) -> list[str]:
    """Return a note on what an encoder that crops does not see, given `Partition.oblong`."""
    count, share = oblong
    if fit != "crop" or not count:
        return []
    return [
        f"the encoder sees only the middle square, which leaves out {100 * share:.0f} % of "
        f"{counted(int(count))}; a run with --fit squeeze or --fit pad sees everything"
    ]


def with_crop_notes(read: JsonObject | None, fit: Fit) -> dict[str, Any]:
    """Add `crop_notes` to `Partition.to_dict`. An empty one stays empty."""
    return {**read, "notes": [*crop_notes(read["oblong"], fit), *read["notes"]]} if read else {}
