"""How often a GPU stops training for a reading of the monitor or for a checkpoint.

Its steps take milliseconds, and a reading or a checkpoint as long as dozens of them.
"""

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

SHARE = 0.02
"""Share of the time for each kind of chore."""


@dataclass
class Chore:
    """Work that is repeated only as often as its `SHARE` of the time allows.

    Attributes:
        wait: returns once the device has finished its steps, so that these do not count as the chore's time.
            None: the chore is always due.
        seconds: time spent on it so far.
    """

    wait: Callable[[], object] | None = None
    seconds: float = 0.0
    _times: int = 0
    _next: float = 0.0

    @property
    def due(self) -> bool:
        """Whether enough time has passed since it was last done."""
        return self.wait is None or time.perf_counter() >= self._next

    @contextmanager
    def done(self) -> Iterator[None]:
        """Time the chore while it is done."""
        if self.wait is not None:
            self.wait()
        began = time.perf_counter()
        yield
        taken = time.perf_counter() - began
        self.seconds, self._times = self.seconds + taken, self._times + 1
        if self._times > 1:  # the first time it also loads libraries
            self._next = began + taken / SHARE
