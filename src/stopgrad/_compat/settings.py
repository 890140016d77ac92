"""Translates old values of settings, for arguments, settings files and stored runs alike."""

from collections.abc import Mapping
from typing import Any

from stopgrad._compat.table import SETTINGS
from stopgrad._compat.warning import deprecated


def renamed(settings: Mapping[str, Any], warn: bool = True) -> dict[str, Any]:
    """Return a copy of nested settings, complete or not, with today's values in place of old ones."""

    def at(value: Any, path: list[str], key: str) -> Any:
        if path:
            if not isinstance(value, Mapping) or path[0] not in value:
                return value
            return {**value, path[0]: at(value[path[0]], path[1:], key)}
        if not isinstance(value, str) or value not in SETTINGS[key]:
            return value
        if warn:
            deprecated(f"{key} '{value}'", f"'{SETTINGS[key][value]}'", inside="stopgrad")
        return SETTINGS[key][value]

    for key in SETTINGS:
        settings = at(settings, key.split("."), key)
    return dict(settings)
