"""Delay the signals that stop a job until its work is saved."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import NoReturn


@contextmanager
def noted_signals(at_once: bool = False) -> Iterator[list[int]]:
    """While open, SIGINT and SIGTERM are added to the list instead of ending the process.

    With ``at_once`` they also raise `KeyboardInterrupt`.
    """
    asked: list[int] = []

    def note(number: int, frame: FrameType | None) -> None:
        if asked and number == signal.SIGINT:
            raise KeyboardInterrupt  # the second Ctrl-C stops at once
        asked.append(number)
        if at_once:
            raise KeyboardInterrupt

    try:
        before = {number: signal.signal(number, note) for number in (signal.SIGINT, signal.SIGTERM)}
    except ValueError:  # only the main thread can set signal handlers
        yield asked
        return
    try:
        yield asked
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


@contextmanager
def interruptible(stops: list[int]) -> Iterator[None]:
    """Within `noted_signals`, let a signal end this block at once. It is added to ``stops``."""
    asked: list[int] = []
    try:
        with noted_signals(at_once=True) as asked:
            yield
    except KeyboardInterrupt:
        asked = asked or [signal.SIGINT]
    stops += asked


def obey(number: int) -> NoReturn:
    """Give a noted signal its usual effect."""
    signal.raise_signal(number)
    raise KeyboardInterrupt  # the signal had no effect, as SIGINT in a script's background job
