"""Turn the arguments of the jobs into settings."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from stopgrad.config import flags
from stopgrad.config.parse import merge
from stopgrad.data.sources import (
    DataSettings,
)
from stopgrad.data.sources.finding.data_names import data_name
from stopgrad.runs.images import run_data, with_changes
from stopgrad.runs.loading import LoadedRun

Data = str | Path | Mapping[str, Any] | None


def changes_of(named: dict[str, Any], settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return the nested settings of a function's arguments: those with a short name, and all others."""
    whole = {"data": named.pop("data")} if isinstance(named["data"], Mapping) else {}
    changes = merge(merge(whole, flags.settings_of(named)), settings)
    if isinstance(data := changes.get("data"), Mapping) and isinstance(data.get("name"), str | Path):
        changes["data"] = {**data, "name": data_name(named.get("data") or data["name"], data.get("dir"))}
    return changes


@contextmanager
def data_settings(
    loaded: LoadedRun,
    data: Data,
    data_dir: str | Path | None,
    labels: str | Path | None,
    tile: int | None = None,
) -> Iterator[DataSettings]:
    """Provide the settings of the run's data, or of other images, which are read as the run's were."""
    changes = changes_of({"data": data, "data_dir": data_dir, "labels": labels, "tile": tile}, {}).get(
        "data", {}
    )
    asked = own = loaded.settings.data
    if place := {key: changes.pop(key) for key in ("name", "dir") if key in changes}:
        asked = with_changes(DataSettings(name=own.name, workers=own.workers), place).read_as(loaded.reading)
    with run_data(loaded.folder, own, asked, changes) as settings:
        yield settings.fitted(loaded.embedder.resize.fit) if settings.image_size else settings
