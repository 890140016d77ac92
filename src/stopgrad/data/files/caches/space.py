"""Where the user's cache is, and how much it may hold."""

import os
from contextlib import suppress
from pathlib import Path

from stopgrad.errors import UsageError

LIMIT, USUAL_LIMIT = "STOPGRAD_CACHE_GB", 32
"""The environment variable with the size of a cache of images in gigabytes, and its default."""
SPARE = 2 * 10**9
"""Bytes that stay free on the disk, for checkpoints."""


def cache_folder() -> Path:
    """Return this package's folder in the user's cache."""
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")) / "stopgrad"


def tables_folder() -> Path:
    """Return where labels from Python are written. A run must copy them, since a cache may be deleted."""
    return cache_folder() / "labels"


def limit() -> float:
    """Return the size of a cache in bytes; `UsageError` if the variable is no number."""
    given = os.environ.get(LIMIT) or USUAL_LIMIT
    with suppress(ValueError):
        if float(given) >= 0:
            return float(given) * 1e9
    raise UsageError(f"{LIMIT}={given!r}: write a number of gigabytes, or 0 for no cache of images")
