"""Find the two files of an exported encoder, and migrate its description."""

import json
from pathlib import Path
from typing import Any

from stopgrad.errors import UsageError, first_line
from stopgrad.stored.formats import EXPORT, KEY
from stopgrad.stored.settings import FIRST_RESIZE

WEIGHTS, DESCRIPTION = "model.safetensors", "config.json"
FIRST_WEIGHTS = ("encoder.safetensors", "encoder.timm.safetensors")
"""Names of the weights in version 1. Their description has the same name with the suffix .json."""


def export_files(path: Path) -> tuple[Path, Path]:
    """Return the paths of weights and description, for an export's folder or weights. They may not exist.

    If a folder holds exports of several versions, the newest is chosen.
    """
    if path.is_dir():
        names = (name for name in (WEIGHTS, *FIRST_WEIGHTS) if (path / name).is_file())
        path = path / next(names, WEIGHTS)
    beside = path.parent / f"{path.stem}.json"
    first = path.name in FIRST_WEIGHTS or is_first_description(beside)  # users may have renamed both
    return path, beside if first else path.parent / DESCRIPTION


def is_first_description(file: Path) -> bool:
    """Whether a file is the description of an export of version 1."""
    try:
        return _is_first(json.loads(file.read_bytes()))
    except (OSError, ValueError):
        return False


def read_description(file: Path) -> dict[str, Any]:
    """Return the description of a ``safetensors`` or ``timm`` export of any version, as a current one.

    Raises:
        UsageError: if it is damaged, or was written by another library or a newer stopgrad.
    """
    try:
        config: dict[str, Any] = json.loads(file.read_bytes())
        if _is_first(config):
            config = _from_first(config)
        found = config["stopgrad"].get(KEY)
    except (OSError, AttributeError, KeyError, TypeError, ValueError) as error:
        reason = first_line(error)
        raise UsageError(f"{file}: not the description of an exported encoder ({reason})") from None
    return _from_second(config) if EXPORT.check(found, file, unmarked=2) < 3 else config


def _is_first(config: object) -> bool:
    return isinstance(config, dict) and isinstance(config.get("stopgrad"), str)


def _from_first(old: dict[str, Any]) -> dict[str, Any]:
    return {
        "architecture": f"stopgrad/{old['architecture']}",
        "num_features": old["width"],
        "pretrained_cfg": {
            "input_size": [old["channels"], old["image_size"], old["image_size"]],
            "mean": old["mean"],
            "std": old["std"],
        },
        "stopgrad": {
            "encoder": {**old["settings"], "resize": dict(FIRST_RESIZE)},
            "method": old.get("method"),
            "version": old["stopgrad"],
        },
    }


def _from_second(old: dict[str, Any]) -> dict[str, Any]:
    return {**old, "stopgrad": EXPORT.stamped({"reading": {"decoder": 1}, **old["stopgrad"]})}
