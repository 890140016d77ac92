"""Share work on every file among the processes of torchrun or srun.

The first process runs ordinary code, and the others wait in `Team.help`. Whenever that code calls
`shared_map`, each of them gets a share. So the processes need not agree on what their caches hold.
"""

import logging
import pickle
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, NamedTuple

import torch.distributed as dist

from stopgrad.data.workers.parallel import Item, Result, in_parallel, own_processors
from stopgrad.errors import UsageError

log = logging.getLogger(__name__)

AT_ONCE = 1 << 16
"""Largest number of items that a process gets in a round."""


class _Round(NamedTuple):
    """The items of each process. ``work`` is a pickled function, or None for that of the round before."""

    work: bytes | None
    shares: list[Sequence[Any]]
    title: str
    workers: int | None


class Team:
    """The processes of a group of `torch.distributed`."""

    def __init__(self, group: dist.ProcessGroup) -> None:
        self._group, self.size = group, dist.get_world_size(group)
        self._work: Any = None

    def help(self) -> Any:
        """Work for the first process until it calls `release`, and return its value."""
        while isinstance(message := self._broadcast(None), _Round):
            dist.gather_object(self._attempt(message), dst=0, group=self._group)
        return message

    def release(self, value: Any) -> None:
        """End `help` in the other processes."""
        self._broadcast(value)

    def map(
        self, work: Callable[[Item], Result], items: Sequence[Item], title: str, workers: int | None
    ) -> Iterator[Result]:
        """Do one round in the first process. It repeats the share of another one that has failed."""
        each = -(-len(items) // self.size)
        shares = [items[rank * each : (rank + 1) * each] for rank in range(self.size)]
        self._broadcast(_Round(None if work is self._work else pickle.dumps(work), shares, title, workers))
        self._work = work
        results: list[Any] = [None] * self.size
        try:
            own = _alone(work, shares[0], title, workers)
        except Exception:  # the caller may go on, so the others must listen again
            dist.gather_object(None, results, dst=0, group=self._group)
            raise
        dist.gather_object(own, results, dst=0, group=self._group)
        for share, done in zip(shares, results, strict=True):
            yield from _alone(work, share, title, workers) if done is None else done

    def _attempt(self, asked: _Round) -> list[Any] | None:
        """Return the results of this process's share; None if it cannot reach the files."""
        try:
            if asked.work is not None:
                self._work = None
                self._work = pickle.loads(asked.work)
            if self._work is not None:
                return _alone(self._work, asked.shares[dist.get_rank()], asked.title, asked.workers)
        except (UsageError, OSError) as error:
            log.info("the first process takes over a share: %s", error)
        return None

    def _broadcast(self, message: Any) -> Any:
        box = [message]
        dist.broadcast_object_list(box, 0, self._group)
        return box[0]


_team: ContextVar[Team | None] = ContextVar("team", default=None)


@contextmanager
def helped_by(team: Team | None) -> Iterator[None]:
    """While open in the first process, `shared_map` uses the team."""
    token = _team.set(team)
    try:
        yield
    finally:
        _team.reset(token)


def is_helped() -> bool:
    """Whether `shared_map` would use other processes."""
    return _team.get() is not None


def shared_map(
    work: Callable[[Item], Result], items: Sequence[Item], title: str, workers: int | None = None
) -> Iterator[Result]:
    """Do `in_parallel`, with the help of any processes that wait for this one. ``work`` must be picklable."""
    team = _team.get()
    step = AT_ONCE * (1 if team is None else team.size)
    starts = range(0, len(items), step)
    for number, start in enumerate(starts, 1):
        shown = f"{title} ({number} of {len(starts)})" if len(starts) > 1 else title
        some = items[start : start + step]
        if team is None or len(some) == 1:  # the work on a single item may share its own parts
            yield from in_parallel(work, some, shown, workers)
        else:
            yield from team.map(work, some, shown, workers)


def _alone(
    work: Callable[[Item], Result], items: Sequence[Item], title: str, workers: int | None
) -> list[Result]:
    with helped_by(None):
        return list(in_parallel(work, items, title, own_processors() if workers is None else workers))
