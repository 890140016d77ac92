"""Turn the arguments of the jobs into settings."""

import inspect
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import wraps
from pathlib import Path
from typing import Any, ParamSpec, TypeAlias, TypeVar

from torch import nn

from stopgrad._utils.caller import state_kept
from stopgrad._utils.progress import display
from stopgrad.config import flags
from stopgrad.config.parse import merge
from stopgrad.data.sources import (
    DataSettings,
)
from stopgrad.data.sources.finding.data_names import data_name
from stopgrad.data.sources.objects import ImagesLike, as_data, is_object, labels_in_order
from stopgrad.errors import UsageError, names_checked
from stopgrad.networks._given import as_model
from stopgrad.runs.images import run_data, with_changes
from stopgrad.runs.loading import LoadedRun

Data: TypeAlias = ImagesLike
P = ParamSpec("P")
R = TypeVar("R")


class Temporary(str):
    """An ``out`` that is deleted after the job. It gets no report, and no advice how to resume."""


def job(labels: bool = False) -> Callable[[Callable[P, R]], Callable[P, R]]:
    """Decorate a public function, so that it leaves its caller's state alone and takes objects.

    It gets names in place of the images in ``data`` and of a module in ``model``. With ``labels``, that
    argument becomes a part of ``data``.
    """

    def decorate(function: Callable[P, R]) -> Callable[P, R]:
        signature = inspect.signature(function)

        @wraps(function)
        def with_names(*args: P.args, **kwargs: P.kwargs) -> R:
            call = signature.bind(*args, **kwargs)
            given = call.arguments
            with names_checked(), state_kept(), ExitStack() as names:
                if isinstance(given.get("model"), nn.Module):
                    given["model"] = names.enter_context(as_model(given["model"]))
                elif given.get("model") is not None and given.keys() & {"run", "path"}:
                    raise UsageError("model: a run knows its network; give only your own torch.nn.Module")
                table = given.get("labels") if labels else None
                if is_object(images := given.get("data")) or not isinstance(table, str | Path | None):
                    with display(not given.get("quiet")):
                        given["data"] = names.enter_context(as_data(images, labels=table))
                    if labels:
                        given["labels"] = None
                    elif "labels" in given:
                        given["labels"] = labels_in_order(given["labels"], images, given["data"])
                return function(*call.args, **call.kwargs)

        return with_names

    return decorate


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
