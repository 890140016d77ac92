"""Shares and their intervals as text. The terminal, the report and the page all show these texts."""

import math
from collections.abc import Callable

WIDEST = 0.75
"""Width of an interval above which it says nothing, and is not shown."""
UNKNOWN = "?"


def in_percent(share: float, rounded: Callable[[float], int] = round) -> str:
    """Round to whole percent. Shares below 10 % and above 99 % get decimals.

    >>> [in_percent(share) for share in (0, 0.0004, 0.0053, 0.0318, 0.916, 0.995, 0.99903, 0.9999999, 1)]
    ['0', '0.04', '0.53', '3.2', '92', '99.5', '99.9', '99.99', '100']
    """
    percent = round(100 * share, 9)
    if percent in (0, 100):
        return str(int(percent))
    digits = min(3, max(0, 1 - math.floor(math.log10(percent)))) if percent < 99 else 1 + (percent > 99.9)
    shown = rounded(round(percent * 10**digits, 6)) / 10**digits
    if rounded is round:
        shown = min(shown, 99.99)
    return f"{shown:.{digits}f}".rstrip("0").rstrip(".") if digits else f"{shown:.0f}"


def says_nothing(low: float, high: float) -> bool:
    """Whether an interval is too wide to be shown."""
    return high - low > WIDEST


def interval_text(low: float, high: float) -> str:
    """Return the ends in percent. They are rounded outward, so that they hold whatever the exact ones do.

    >>> interval_text(0.0053, 0.0151), interval_text(0.866, 0.9996), interval_text(1 / 3, 1 / 3)
    ('0.53 to 1.6', '86 to 99.96', '33')
    """
    if high - low < 1e-9:
        return in_percent(low)
    shown = 0 if low < min(1e-4, high / 1000) else low  # its digits would say nothing
    return f"{in_percent(shown, math.floor)} to {in_percent(high, math.ceil)}"


def share_text(share: float, low: float, high: float) -> str:
    """Return a share with its interval, as in the cell of a table.

    >>> share_text(0.164, 0.123, 0.371), share_text(0.5, 0.5, 0.5), share_text(0.9, 0.02, 1)
    ('16 % (12 to 38)', '50 %', '?')
    """
    if says_nothing(low, high):
        return UNKNOWN
    value, ends = in_percent(share), interval_text(low, high)
    return f"{value} %" if ends == value else f"{value} % ({ends})"


def difference_text(value: float, low: float, high: float) -> str:
    """Return a difference of shares with its interval, in points.

    >>> difference_text(0.164, -0.0123, 0.371), difference_text(-0.02, -0.031, -0.0049)
    ('+16 (-1.3 to +38)', '-2 (-3.1 to -0.49)')
    """

    def signed(share: float, if_above: Callable[[float], int], if_below: Callable[[float], int]) -> str:
        size = in_percent(abs(share), if_above if share > 0 else if_below)
        return size if size == "0" else "+-"[share < 0] + size

    if says_nothing(low / 2, high / 2):
        return UNKNOWN
    ends = signed(low, math.floor, math.ceil), signed(high, math.ceil, math.floor)
    return f"{signed(value, round, round)} ({' to '.join(ends)})"
