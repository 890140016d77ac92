"""Keep recently decoded parts of scenes in memory, because neighbouring tiles need the same ones."""

import os
from collections import OrderedDict
from collections.abc import Callable, Hashable
from threading import Lock
from typing import Any, TypeVar, cast

from stopgrad.data.workers.parallel import own_processors

Value = TypeVar("Value")

BYTES = 1 << 27
"""What a process keeps at least."""
FOR_READERS = 1 << 31
"""Bytes of decoded scenes that the readers together may need."""
_ENTRY = 512  # bytes of Python objects around a value


def readers(needed: int, workers: int | None) -> int | None:
    """Return ``data.workers``. By default they are fewer if each has ``needed`` many bytes in memory."""
    most = max(1, FOR_READERS // max(1, needed))
    return most if workers is None and most < own_processors() else workers


class Recent:
    """The most recently used values, up to a number of bytes. Threads wait for one that is being made."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Forget everything. No other thread may be using it."""
        self._values: OrderedDict[Hashable, tuple[Any, int]] = OrderedDict()
        self._making: dict[Hashable, Lock] = {}
        self._lock, self._held, self._reserved = Lock(), 0, 0

    def reserve(self, needed: int, threads: int = 2) -> None:
        """Make room for the bytes that each of some threads needs at once."""
        self._reserved = max(self._reserved, threads * needed)

    def get(self, key: Hashable, make: Callable[[], Value], size: Callable[[Value], int]) -> Value:
        """Return the value of a key, which is made if it is not there. ``size`` counts its bytes."""
        with self._lock:
            turn = self._making.setdefault(key, Lock())
        try:
            with turn:
                with self._lock:
                    if key in self._values:
                        self._values.move_to_end(key)
                        return cast(Value, self._values[key][0])
                value = make()
                self._add(key, value, size(value) + _ENTRY)
                return value
        finally:
            with self._lock:
                self._making.pop(key, None)

    def _add(self, key: Hashable, value: object, size: int) -> None:
        with self._lock:
            if key not in self._values:
                self._values[key] = value, size
                self._held += size
            while self._held > BYTES + self._reserved and len(self._values) > 1:
                _, (_, freed) = self._values.popitem(last=False)
                self._held -= freed


RECENT = Recent()
if hasattr(os, "register_at_fork"):  # a thread of the parent may hold a lock
    os.register_at_fork(after_in_child=RECENT.clear)
