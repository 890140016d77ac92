"""Complete the hidden files that earlier releases kept beside a table of labels."""

from typing import Any


def complete_record(content: dict[str, Any]) -> dict[str, Any]:
    """Return ``record.json`` with the order of the classes, and with the classes that it has seen."""
    return {"class_order": (), "earlier_classes": dict(content["labels"]).values()} | content


def complete_confirmed(content: dict[str, Any]) -> dict[str, Any]:
    """Return ``confirmed.json`` with the entries that version 2 added."""
    return {"disputed": {}, "steps": None} | content
