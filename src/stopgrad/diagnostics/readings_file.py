"""The file that `Monitor(out=...)` writes: one line of JSON for each reading."""

import math
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from stopgrad._utils.files import json_lines, to_json
from stopgrad.diagnostics.diagnosis import Reading

SUFFIX = ".jsonl"


def as_line(reading: Reading, facts: Mapping[str, Any]) -> str:
    """Return the line of a reading, with the facts that explain a failure."""
    row = {"step": reading.step, "loss": reading.loss, **reading.nodes, **reading.scalars}
    if reading.loss is not None and not math.isfinite(reading.loss):
        row["loss_is_finite"] = False  # null alone means that the loss is not known
    if facts:
        row["facts"] = _plain(facts)
    return f"{to_json(row)}\n"


def read_readings(path: Path) -> tuple[list[Reading], dict[str, Any]]:
    """Return the readings of a file and their facts. A resumed or new run replaces the steps it repeats.

    Raises:
        ValueError: if no line is a reading.
    """
    readings: list[Reading] = []
    facts: dict[str, Any] = {}
    for row in json_lines(path.read_text(encoding="utf-8", errors="replace"))[0]:
        if not (isinstance(row, dict) and isinstance(row.get("step"), int) and _is_node(row.get("z"))):
            continue
        step, loss, is_finite = row.pop("step"), row.pop("loss", None), row.pop("loss_is_finite", True)
        facts = row.pop("facts", {})
        while readings and (readings[-1].step or 0) >= step:
            readings.pop()
        nodes = {name: _numbers(value) for name, value in row.items() if isinstance(value, dict)}
        readings.append(Reading(step, nodes, loss if is_finite else math.nan, _numbers(row)))
    if not readings:
        raise ValueError(f"{path}: no line is a reading; name a file that sg.Monitor(out=...) has written")
    return readings, facts


def _is_node(value: Any) -> bool:
    return isinstance(value, dict) and ("finite" in value or {"std", "effective_rank"} <= value.keys())


def _numbers(values: Mapping[str, Any]) -> dict[str, Any]:
    known = {name: math.nan if value is None else value for name, value in values.items()}
    return {name: value for name, value in known.items() if isinstance(value, int | float)}


def _plain(value: Any) -> Any:
    """Return a user's fact as JSON can hold it."""
    if isinstance(value, Mapping):
        return {str(name): _plain(inner) for name, inner in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(inner) for inner in value]
    if isinstance(value, str | int | float | None):
        return value
    return _plain(value.tolist()) if hasattr(value, "tolist") else str(value)
