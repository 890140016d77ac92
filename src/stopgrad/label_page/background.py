"""The work that goes on while a person labels: adapting, embedding, training and classifying.

A thread embeds, a few seconds at a time, and so follows the labels. The others are whole commands, and get a
process.
"""

import atexit
import shutil
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from threading import Event, Thread
from typing import Any

import torch
from filelock import FileLock, Timeout

from stopgrad._utils.progress import note
from stopgrad.errors import UsageError
from stopgrad.jobs.classifying.classify import classify
from stopgrad.jobs.labelling._improvement import REFITTED
from stopgrad.jobs.labelling._new_run import NewRun
from stopgrad.jobs.labelling._pool import Task
from stopgrad.jobs.labelling.commands import out_for
from stopgrad.jobs.labelling.improving import finetuning, improvement_of, refitted
from stopgrad.jobs.labelling.labelling import Labelling
from stopgrad.jobs.tables import check_result
from stopgrad.label_page.device_lock import DEVICE
from stopgrad.label_page.process import Job, Step, reason_of
from stopgrad.labels.record.known import KnownLabels
from stopgrad.runs.memory import trim_heap

SECONDS = 5.0
"""Usual length of a step of embedding. Its vectors are saved when it ends."""
BATCH = 32
"""A step takes a multiple of this number of images."""
PAUSE = 0.5
"""Seconds between two looks for new work."""
POOLING = 0.08
"""Largest share of a long pass that is spent on finding the neighbours in the growing pool."""
ADAPTING, EMBEDDING, IMPROVING = "Adapting the encoder", "Embedding the images", "Improving the encoder"


class Background:
    """Keeps ``work`` growing, and replaces it when its run is finished.

    `classify` writes ``out``, or beside it if that is another table.
    """

    def __init__(self, work: Labelling, out: Path) -> None:
        self.work, self.out = work, out
        self.failure: str | None = None
        self.classified: dict[str, Any] | None = None
        self.improved: str | None = None
        self._stop, self._retry, self._classify, self._improve = Event(), Event(), Event(), Event()
        self._failed = self._classify
        self._job: Job | None = None
        self._task: str | None = None
        self._step: Step | None = None
        self._version, self._halted = 0, False
        self._pool_is_old, self._space_is_old, self._pool_due = False, False, 0.0
        self._paces: dict[type, float] = {}  # images a second, for each kind of vectors
        self._asked_for: KnownLabels | None = None
        self._thread = Thread(target=self._run, daemon=True)

    def start(self) -> None:
        """Begin to work."""
        self._task = EMBEDDING
        atexit.register(self.close)  # torch aborts a program that ends while a thread computes
        self._thread.start()

    def close(self) -> None:
        """Save what has been computed, and stop."""
        self._stop.set()
        if self._thread.is_alive():
            self._thread.join()
        atexit.unregister(self.close)

    def classify(self) -> None:
        """Write the table as soon as the vectors allow, with the labels of that moment."""
        self.classified, self._asked_for = None, self._two_classes()
        self._ask(self._classify)

    def improve(self) -> None:
        """Make a better run with the labels, and change to it. A table that is asked for waits for it."""
        if improvement_of(self.work) is None:
            raise UsageError("Only a finished run can be improved, and only with its own folder of images.")
        self._two_classes()
        self.improved = None
        self._ask(self._improve)

    def _two_classes(self) -> KnownLabels:
        known = self.work.record.read()
        if len(known.labels.classes) < 2:
            raise UsageError("First label images of two classes.")
        return known

    def _ask(self, wish: Event) -> None:
        wish.set()
        if not self._halted:
            self.failure = None

    def retry(self) -> None:
        """Repeat what has failed."""
        if self.failure is not None:
            self.failure = None
            (self._retry if self._halted else self._failed).set()

    def state(self) -> dict[str, Any]:
        """Return what the page shows. ``version`` changes with the vectors."""
        job, pool, classifying = self._job, self.work.pool, self._classify.is_set()
        step, improving = self._step if job is None else job.step, self._improve.is_set()
        has_work = self._task is not None or classifying or improving or self._halted
        return {
            "busy": self.failure is None and has_work,
            "task": self._task,
            "step": step and step._asdict(),
            "ready": len(pool.rows),
            "images": len(self.work.record.ids) - len(pool.unreadable),
            "version": self._version,
            "failure": self.failure,
            "classifying": classifying,
            "classified": self.classified,
            "improving": improving,
            "improved": self.improved,
        }

    def _run(self) -> None:
        torch.get_num_threads()  # or its first use would take over the single thread of a request
        while not self._stop.is_set():
            try:
                if not self._advance():
                    self._task = self._step = None
                    self._stop.wait(PAUSE)
            except Exception as error:
                self._halted = True
                self._report(error)

    def _advance(self) -> bool:
        """Do the next piece of work; return whether there was any."""
        if self._retry.is_set():
            self._retry.clear()
            self._task, self._halted = "Finding the images", False
            self._change_to(self.work.reopened)
        elif self._halted:
            return False
        elif isinstance(new := self.work.encoder, NewRun):
            self._in_process(ADAPTING, new.adapt, meanwhile=self._embed)
            self._change_to(self.work.reopened)
        elif self._improve.is_set():
            self._improve_encoder()
        elif self._classify.is_set() and self.work.supply.is_complete:
            self._write_classes()
        else:
            return self._embed()
        return True

    def _change_to(self, opened: Callable[[], Labelling]) -> None:
        """Change to new vectors, once they give suggestions and figures."""
        with DEVICE.for_background():
            work = opened()
        while not self._stop.is_set() and (task := _next_task(work)) is not None and task.urgent:
            self._work_on(task)
        self._renew_pool(work)
        self.work = work
        self._version += 1

    def _embed(self, only_short: bool = False) -> bool:
        work = self.work
        task = _next_task(work)
        if task is not None and only_short and not task.is_short:
            task = None
        ends_pass = not work.pool.is_complete and work.supply.is_complete
        # whoever waits for the table and gives no more labels needs no better choice of images
        only_waits = self._classify.is_set() and _known(work) is self._asked_for
        is_due = time.monotonic() > self._pool_due and not only_waits
        if self._pool_is_old and (task is None or ends_pass or is_due):
            self._renew_pool(work)
        elif task is not None:
            self._work_on(task)
        else:
            return False
        return True

    def _work_on(self, task: Task) -> None:
        """Embed for a step. The few images that each new label needs do not interrupt the progress bar."""
        left = len(task.rows)
        is_shown = self._job is None and not task.is_short
        if is_shown and self._task != task.title:
            self._task, self._step = task.title, Step("", task.total - left, task.total, None)
        # a step that ends by its time limit drops the images that were read ahead
        count = BATCH * max(1, round(self._paces.get(type(task.vectors), 0) * SECONDS / BATCH))
        with DEVICE.for_background():
            began = time.monotonic()
            task._replace(rows=task.rows[:count]).work(2 * SECONDS, self._stop, DEVICE.wanted)
        self._pool_is_old = True
        self._space_is_old |= not task.is_short
        if task.is_short or not (made := int(task.vectors.known[task.rows].sum())):
            return
        pace = self._paces[type(task.vectors)] = made / max(time.monotonic() - began, 1e-3)
        if is_shown:
            left -= made
            self._step = Step("", task.total - left, task.total, left / pace)

    def _renew_pool(self, work: Labelling) -> None:
        began = time.monotonic()
        work.pool = work.supply.pool(None if self._space_is_old else work.pool)
        self._pool_is_old = self._space_is_old = False
        trim_heap()
        self._pool_due = began + (time.monotonic() - began) / POOLING
        self._version += 1

    def _improve_encoder(self) -> None:
        self._task, self._step = IMPROVING, None
        steps, before, says = improvement_of(self.work), self.work.folder, list[str]()
        try:
            if steps and steps.finetunes:
                says.append(self._finetune())
            if steps and steps.refits and self.work.folder == before:
                self._change_to(partial(refitted, self.work))
                says.append(REFITTED)
            self.improved = " ".join([*says, f"Now using {self.work.folder}."])
            if self.work.folder != before:
                self.improved += f" {before} is unchanged."
        except Exception as error:
            self._task, self._failed = IMPROVING, self._improve
            self._report(error)
        self._improve.clear()

    def _finetune(self) -> str:
        """Train, and change to the network if it matches its teacher. Return the result in words."""
        out, call = finetuning(self.work)
        try:
            is_better, says = self._in_process(IMPROVING, call, partial(self._embed, only_short=True))
        except Exception:
            shutil.rmtree(out, ignore_errors=True)  # the next try has other labels, and begins anew
            raise
        if is_better:
            self._change_to(partial(self.work.with_run, out))
        return str(says)

    def _write_classes(self) -> None:
        """Wait for other pages in this folder, which could choose the same free name, and then write."""
        with ExitStack() as stack:
            try:
                stack.enter_context(FileLock(self.out.with_name(f".{self.out.name}.lock"), timeout=PAUSE))
            except Timeout:
                self._task, self._step = "Waiting for the table of another page", None
                return
            except (NotImplementedError, OSError):  # no locks here, or `check_result` will say what is wrong
                pass
            self._write_to(out_for(self.work, self.out))

    def _write_to(self, out: Path) -> None:
        work, title, asked_for = self.work, f"Writing {out.name}", self._asked_for
        given, self._task, self._step = work.inputs, title, None
        call = partial(_classified, given.run, out, given.data, labels=work.table, device=given.device)
        try:
            check_result(out)
            if given.has_objects:
                with DEVICE.for_background():
                    result = call(model=given.module)
            else:
                result = self._in_process(title, call, meanwhile=partial(self._embed, only_short=True))
        except Exception as error:
            self._classify.clear()
            self._failed = self._classify
            self._report(error)
            return
        if out != self.out and self.out.is_file():
            result["notes"].append(f"{self.out.name} was left as it is; the new classes are in {out.name}")
        if self._asked_for is asked_for:  # or else the button was pressed again, for other labels
            self.classified = result
            self._classify.clear()
        work.supply.refresh()
        self._pool_is_old = self._space_is_old = True

    def _in_process(self, title: str, call: Callable[[], Any], meanwhile: Callable[[], bool]) -> Any:
        self._task, self._step = title, None
        self._job = job = Job(call)
        try:
            while not job.has_ended and not self._stop.is_set():
                if not meanwhile():
                    self._stop.wait(PAUSE)
        finally:
            job.stop()
            self._job = None
        return job.result()

    def _report(self, error: Exception) -> None:
        if not self._stop.is_set():
            self.failure = f"{self._task or EMBEDDING} failed: {reason_of(error)}"
            note(self.failure)


def _known(work: Labelling) -> KnownLabels | None:
    try:
        return work.record.read()
    except UsageError:  # the page says what is wrong with the table, and the user mends it
        return None


def _next_task(work: Labelling) -> Task | None:
    known = _known(work)
    return None if known is None else work.next_task(known)


def _classified(*arguments: Any, **named: Any) -> dict[str, Any]:
    """Return the entries of `classify`, without its table."""
    return dict(classify(*arguments, **named, quiet=True))
