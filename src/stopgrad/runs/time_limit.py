"""The time limit of a run, in seconds: how it is written, and which shares of it are planned."""

import re

from stopgrad.errors import UsageError

TARGET = 0.95
"""Largest share of the requested time that a plan uses, because machines sometimes slow down."""


def comparison_time(limit: float | None) -> float:
    """Return the longest time for the comparison with the frozen network, in a run with this time limit."""
    return 45.0 if limit is None else 0.12 * limit


def seconds_of(length: str | float) -> float:
    """Convert a length of time to seconds: a number, or a text such as "90s", "20m", "2h" or "1h30m".

    Raises:
        UsageError: for anything else.

    >>> seconds_of("90s"), seconds_of("1h30m"), seconds_of(60)
    (90.0, 5400.0, 60.0)
    """
    number = r"(\d+(?:\.\d*)?)"
    parts = re.fullmatch(f"(?:{number}h)?(?:{number}m)?(?:{number}s?)?", str(length).strip().lower())
    hours, minutes, seconds = (float(part or 0) for part in parts.groups()) if parts else (0.0, 0.0, 0.0)
    if not (found := 3600 * hours + 60 * minutes + seconds) > 0:
        raise UsageError(f"--time {length}: not a length of time; write it like 90s, 20m or 2h")
    return found
