"""Keys that answers in JSON had in 0.1.0. Reading a key cannot warn, so they are always there."""

from typing import Any

from stopgrad._compat.calls import Function


def diagnosis(new: Function, self: Any) -> dict[str, Any]:
    """Add a run's measures in training mode under their old names."""
    document, nodes = new(self), self.diagnosis.measures
    if self.source["kind"] == "run":
        document["measures"] |= {f"{node}_train": nodes[node] for node in "zp" if node in nodes}
    return document


def listed_run(new: Function, self: Any) -> dict[str, Any]:
    """Complete a run in the explorer's list."""
    row = new(self)
    if "problem" in row:
        return row
    summary = self.run().summary
    return {**row, "ended": bool(summary), **{key: summary.get(key) for key in ("seed", "linear_probe")}}


def named_run(new: Function, self: Any) -> Any:
    """Tell a run its name in the explorer, for `shown_run`."""
    run = new(self)
    run.name = self.name
    return run


def shown_run(new: Function, self: Any) -> dict[str, Any]:
    """Complete the explorer's report of a run."""
    name = getattr(self, "name", self.path.name)
    return {**new(self), "name": name, "evaluated": self.folder.evaluation.is_file(), "whole": True}
