"""Read image files ahead of the network that needs them, in threads or in worker processes."""

import time
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from typing import Any, Generic, TypeVar

import torch
from torch.utils.data import DataLoader, Dataset

from stopgrad.data.files.ahead import is_remote
from stopgrad.data.sources import Part
from stopgrad.data.workers import processes
from stopgrad.data.workers.parallel import SHORT, own_processors
from stopgrad.errors import UsageError

Task = TypeVar("Task")
Result = TypeVar("Result")

AHEAD = 256
"""Threads read at least this many images ahead."""
MANY, WORTH_PROCESSES = 20_000, 20.0
"""A pass starts processes only for more images than this, which take more seconds than this to read."""
WORTH_FORKING = 2.0
"""These seconds are enough if a GPU waits for the images, and processes start as copies of this one."""


def workers_for(part: Part, workers: int | None = None) -> int:
    """Return ``workers``, or else the part's own number, or else this rank's share of the processors."""
    workers = part.workers if workers is None else workers
    return own_processors() if workers is None else workers


class Loader(Generic[Task, Result]):
    """Calls ``read`` on tasks in processes that stay until `close`, or in threads where none can start.

    With ``pinned``, tensors arrive in the memory from which CUDA copies without waiting.
    """

    def __init__(
        self, read: Callable[[Task], Result], part: Part, workers: int, pinned: bool = False
    ) -> None:
        self._read, self._workers, self._pinned = read, workers, pinned
        self._threads = 0 if part.is_stream else workers  # a stream has one position
        self._tasks = _Tasks()
        self._loader: DataLoader[Any] | None = None

    def __call__(self, tasks: Iterable[Task]) -> Iterator[Result]:
        """Yield the results in order. What an earlier call has left unread is dropped."""
        if self._loader is None and self._workers and processes.can_start(self._read):
            self._loader = DataLoader(
                _Results(self._read),
                batch_size=None,
                sampler=self._tasks,
                # with the global generator, a run's random numbers would depend on how often it was resumed
                generator=torch.Generator(),
                num_workers=self._workers,
                multiprocessing_context=processes.context(),
                worker_init_fn=processes.ignore_signals,
                persistent_workers=True,
                pin_memory=self._pinned,
            )
        if self._loader is None:
            yield from in_threads(self._read, tasks, self._threads, 2 * self._threads)
            return
        self._tasks.tasks = list(tasks)
        for result in self._loader:
            if isinstance(result, UsageError):
                raise result
            yield result

    def close(self) -> None:
        """Stop the processes. The next call starts them again."""
        self._loader = None  # its workers end with it


def read_once(
    read: Callable[[range], Result], part: Part, workers: int | None = None, for_gpu: bool = False
) -> Generator[Result, None, None]:
    """Yield what ``read`` returns for consecutive ranges of a part's rows, of any length.

    This thread reads until it turns out that help pays. Threads start at once, but wait for each other on
    small images. Processes do not, but take seconds to start on macOS and Windows.
    """
    workers = 0 if part.is_stream else workers_for(part, workers)
    done, step, before = 0, 1, 0.0
    with ExitStack() as ahead:
        ahead.enter_context(part.read_ahead(range(len(part))))
        while done < len(part):
            rows, began = range(len(part))[done : done + step], time.perf_counter()
            result = read(rows)
            now = (time.perf_counter() - began) / len(rows)
            yield result
            each, before, done = min(now, before), now, rows.stop  # one slow range may be chance
            step = max(1, min(2 * step, AHEAD, int(0.05 / max(now, 1e-6))))
            rest = range(done, len(part))
            if for_gpu and processes.forks() and not is_remote(part.store):
                long = workers > 1 and each * len(rest) > WORTH_FORKING
            else:
                long = workers > 1 and len(rest) > MANY and each * len(rest) > WORTH_PROCESSES
            if long or (workers and each >= SHORT):
                step = 64 if long and is_remote(part.store) else max(4, min(64, int(0.05 / each)))
                tasks = (rest[start : start + step] for start in range(0, len(rest), step))
                if long:
                    ahead.close()  # each process reads ahead for itself
                    with closing(Loader(partial(_read_task, read, part), part, workers)) as loader:
                        yield from loader(tasks)
                else:
                    yield from in_threads(read, tasks, workers, max(2 * workers, AHEAD // step))
                return


def _read_task(read: Callable[[range], Result], part: Part, rows: range) -> Result:
    with part.read_ahead(rows):
        return read(rows)


def in_threads(
    read: Callable[[Task], Result], tasks: Iterable[Task], threads: int, ahead: int
) -> Generator[Result, None, None]:
    """Yield the results in order, with at most ``ahead`` of them waiting."""
    if not threads:
        yield from map(read, tasks)
        return
    waiting: deque[Future[Result]] = deque()
    torch.get_num_threads()  # a thread that has not used torch yet would take over the readers' number
    pool = ThreadPoolExecutor(threads, "reader", torch.set_num_threads, (1,))
    try:
        for task in tasks:
            waiting.append(pool.submit(read, task))
            if len(waiting) > ahead:
                yield waiting.popleft().result()
        while waiting:
            yield waiting.popleft().result()
    finally:
        pool.shutdown(cancel_futures=True)
        torch.set_num_threads(torch.get_num_threads())  # for threads that start later


class _Tasks:
    """A sampler whose tasks can be replaced, so that the processes are kept between epochs."""

    tasks: Iterable[Any] = ()

    def __iter__(self) -> Iterator[Any]:
        return iter(self.tasks)


class _Results(Dataset[Any]):
    def __init__(self, read: Callable[[Any], Any]) -> None:
        self.read = read

    def __getitem__(self, task: Any) -> Any:
        try:
            return self.read(task)
        except UsageError as error:
            return error  # the DataLoader would put a traceback into its message
