"""How settings name a user's own code. This imports nothing heavy, so that reports can use it."""

import re
from collections.abc import Mapping
from typing import Any

OWN = "own"
"""The ``kind`` of such a part, and the name of a method that was given in Python."""


def own_parts(settings: Mapping[str, Any], prefix: str = "") -> dict[str, Mapping[str, Any]]:
    """Return the users' code in nested settings, by its path.

    >>> list(own_parts({"seed": 0, "terms": {"spread": {"kind": "own", "code": "spread"}}}))
    ['terms.spread']
    """
    found: dict[str, Mapping[str, Any]] = {}
    for name, value in settings.items():
        if isinstance(value, Mapping):
            found |= (
                {prefix + name: value} if value.get("kind") == OWN else own_parts(value, f"{prefix}{name}.")
            )
    return found


def is_reference(text: object) -> bool:
    """Whether a value names code, as ``idea.py:method`` and ``package.module:method`` do."""
    return isinstance(text, str) and (text.endswith(".py") or bool(re.fullmatch(r".+:[^\W\d]\w*", text)))
