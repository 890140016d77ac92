"""Delay the signals that stop a job until its work is saved."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import NoReturn


@contextmanager
def noted_signals() -> Iterator[list[int]]:
    """While open, SIGINT and SIGTERM are added to the list instead of ending the process at once."""
    asked: list[int] = []

    def note(number: int, frame: FrameType | None) -> None:
        if asked and number == signal.SIGINT:
            raise KeyboardInterrupt  # the second Ctrl-C stops at once
        asked.append(number)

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


def obey(number: int) -> NoReturn:
    """Give a noted signal its usual effect."""
    signal.raise_signal(number)
    raise KeyboardInterrupt  # the signal had no effect, as SIGINT in a script's background job
