"""An export of a labelling tool, turned into a plain table."""

import json
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from stopgrad.data.usual_names import counted, some, spelling
from stopgrad.errors import UsageError

Record = tuple[int, Mapping[str, Any]]
"""The number of a line or an entry, and its cells by heading."""


class Export(NamedTuple):
    """A record for each image, and the headings of its ``image`` and its ``label`` if the tool tells them."""

    records: Sequence[Record]
    image: str | None = None
    label: str | None = None
    notes: Sequence[str] = ()


def one_cell(labels: Sequence[Any]) -> str:
    """Return the labels of an image as a cell: empty, a name, or a list.

    >>> one_cell(["cat", "cat"]), one_cell(["cat", "dog"])
    ('cat', '["cat", "dog"]')
    """
    names = list(dict.fromkeys(map(str, labels)))
    return json.dumps(names, ensure_ascii=False) if len(names) > 1 else "".join(names)


def only_field(fields: Sequence[str], named: str | None, usual: Sequence[str]) -> str:
    """Return the field of the labels: the ``named`` one, the only one, or the first with a ``usual`` name."""
    known = [field for name in usual for field in fields if spelling(field).replace(" ", "") == name]
    chosen = [named] if named else fields if len(fields) == 1 else known
    if not chosen:
        raise UsageError(
            f"has several kinds of labels; choose with --set data.label=NAME: {some(fields, 12)}"
        )
    return chosen[0]


def prediction_notes(predicted: int, labelled: int, what: str) -> list[str]:
    """Count the predictions that are left out; `UsageError` if there is nothing else."""
    if predicted and not labelled:
        raise UsageError(f"has only {what}, and a model's predictions are no labels; confirm some of them")
    return [f"not used as labels: {what} for {counted(predicted)}"] if predicted else []
