"""Read settings from files and from `--set`, and merge them, as nested dictionaries."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from stopgrad.errors import UsageError
from stopgrad.frozen import named
from stopgrad.stored.settings import migrate_settings

NAMED = {"target", "predictor", "gradient", "distance"}
"""Axes that also accept a plain name, which selects that kind with its default settings."""


def merge(base: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``base`` with ``changes`` merged into it. A dictionary of another ``kind`` is replaced whole.

    >>> merge({"distance": "cosine"}, {"distance": {"kind": "infonce", "temperature": 0.1}})
    {'distance': {'kind': 'infonce', 'temperature': 0.1}}
    """
    merged = dict(base)
    for key, value in changes.items():
        old = merged.get(key)
        if key in NAMED:
            old, value = named(old), named(value)
        if isinstance(old, Mapping) and isinstance(value, Mapping):
            other_kind = "kind" in old and value.get("kind", old["kind"]) != old["kind"]
            merged[key] = dict(value) if other_kind else merge(old, value)
        else:
            merged[key] = value
    return merged


def read_yaml(path: Path) -> dict[str, Any]:
    """Read a settings file as a nested dictionary. That of an earlier version's run is migrated.

    Raises:
        UsageError: if the file is missing, is not YAML or does not contain a mapping.
    """
    try:
        content = yaml.safe_load(path.read_text())
    except OSError as error:
        raise UsageError(f"--config {path}: {error.strerror}") from None
    except (yaml.YAMLError, ValueError) as error:  # ValueError: not UTF-8, or a date like 2026-13-01
        where = getattr(error, "problem_mark", None)
        line = f" in line {where.line + 1}" if where else ""
        raise UsageError(f"--config {path}: not YAML{line}") from None
    if not isinstance(content, dict):
        raise UsageError(
            f"--config {path}: has no settings; write a mapping of names to values, such as epochs: 10"
        )
    return migrate_settings(content, path)


def assignment(text: str) -> dict[str, Any]:
    """Parse ``predictor.eps=0.1`` as ``{"predictor": {"eps": 0.1}}``; the value is parsed as YAML.

    Raises:
        UsageError: if there is no ``=``, or if the value is not YAML.
    """
    path, equals, value = text.partition("=")
    if not equals or not path.strip():
        raise UsageError(f"--set {text}: needs the form path=value, for example predictor.eps=0.1")
    try:
        nested: Any = _scalar(value)
    except (yaml.YAMLError, ValueError):  # ValueError: for a date like 2026-13-01
        raise UsageError(f"--set {text}: the value is not YAML") from None
    for key in reversed(path.strip().split(".")):
        nested = {key: nested}
    return nested


def _scalar(value: str) -> Any:
    """Parse a YAML scalar, and also 1e-3, which YAML 1.1 reads as a string because it has no point."""
    parsed = yaml.safe_load(value)
    if isinstance(parsed, str):
        try:
            return float(parsed)
        except ValueError:
            return parsed
    return parsed
