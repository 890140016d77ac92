"""Finished trials on disk: a folder with one JSON file per trial.

The name of a file is the beginning of a SHA-256 hash of the trial's spec, the source code behind its numbers
and the environment. If any of them changes, so does the name, and the trial is run again.
"""

import hashlib
import json
import platform
import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from functools import cache, cached_property
from importlib.metadata import version
from pathlib import Path
from typing import Any

from stopgrad.errors import UsageError
from stopgrad.files import to_json, write_text
from stopgrad.lab.ledger.schema import Result, Trial, canonical
from stopgrad.lab.ledger.source import PACKAGE, source_of

DEFAULT = Path("results/ledger")
THREADS = 1
"""Threads of a trial. Rounding depends on their number."""
DIGITS = 16
"""Digits of the hash in a file's name."""


@dataclass(frozen=True)
class Record:
    """A finished trial.

    Attributes:
        spec: see `Trial.spec`.
        source: digest of the source code that made the numbers.
        environment: see :func:`here`.
        commit: commit of the repository, with "+" after it if files had changed since; None outside of a
            repository.
        seconds: duration of the trial.
        finished: time when the trial ended, ISO 8601, UTC.
        result: the numbers and series.
        peak_gib: peak memory of the process until the trial ended, including earlier trials in the same
            process; None in records that are older than this field.
        hardware: CPU and GPU of that process; None in older records. It changes how numbers are rounded, but
            is no part of the file's name: a trial is not repeated on other hardware.
    """

    spec: dict[str, Any]
    source: str
    environment: dict[str, Any]
    commit: str | None
    seconds: float
    finished: str
    result: Result
    peak_gib: float | None = None
    hardware: str | None = None


class TrialStore:
    """The finished trials in ``folder`` that match this source code and environment.

    Args:
        folder: created when the first trial is stored.
        source: returns the digest of the source code behind a trial's numbers. Default: that of this package.
        environment: default: the current one, see :func:`here`.
    """

    def __init__(
        self,
        folder: Path,
        source: Callable[[Trial], str] = source_of,
        environment: Mapping[str, Any] | None = None,
    ):
        self.folder = folder
        self.source = source
        self.environment = dict(environment or here())

    def key(self, trial: Trial) -> str:
        """Return the name of a trial's file, 16 hexadecimal digits."""
        whole = {"spec": trial.spec, "source": self.source(trial), "environment": self.environment}
        return hashlib.sha256(canonical(whole).encode()).hexdigest()[:DIGITS]

    def path(self, trial: Trial) -> Path:
        """Return the path of a trial's file."""
        return self.folder / f"{self.key(trial)}.json"

    def get(self, trial: Trial) -> Record | None:
        """Return the finished trial, or None. `UsageError` if its file is damaged, or holds another trial."""
        path = self.path(trial)
        if not path.is_file():
            return None
        record = _read(path)
        if record.spec != trial.spec:
            raise UsageError(f"{path}: holds another trial than its name says; delete it")
        return record

    def put(
        self,
        trial: Trial,
        result: Result,
        seconds: float,
        peak_gib: float | None = None,
        hardware: str | None = None,
    ) -> Path:
        """Write a finished trial atomically. Numbers that are not finite become null."""
        record = Record(
            trial.spec,
            self.source(trial),
            self.environment,
            commit(),
            round(seconds, 3),
            datetime.now(UTC).isoformat(timespec="seconds"),
            result,
            peak_gib,
            hardware,
        )
        path = self.path(trial)
        write_text(path, to_json(asdict(record)) + "\n")
        vars(self).pop("_newest", None)  # `latest` must read the folder again
        return path

    def latest(self, trial: Trial) -> Record | None:
        """Return the newest finished trial with the same spec, whatever source code and environment made it.

        Pages use this, because committed results come from earlier commits. Settings that are newer than a
        record count as if it had their defaults.

        Raises:
            UsageError: if a file of the folder is damaged.
        """
        return self._newest.get(trial.identity)

    @property
    def images(self) -> str | None:
        """The users' own images (`Trial.images`) that most of the trials were trained on, if any.

        If several have equally many trials, it is the ones that were used last.
        """
        newest = sorted(self._newest.values(), key=lambda record: record.finished, reverse=True)
        found = Counter(record.spec["images"] for record in newest if "images" in record.spec)
        return max(found, key=found.__getitem__, default=None)

    @cached_property
    def _newest(self) -> dict[str, Record]:
        """The newest record of each spec, as `Trial.identity`."""
        records = [_read(path) for path in sorted(self.folder.glob("*.json"))]
        return {canonical(_complete(r.spec)): r for r in sorted(records, key=lambda record: record.finished)}


def here() -> dict[str, Any]:
    """Return what else numbers may depend on: versions of Python and PyTorch, kind of machine, threads."""
    return {
        "python": f"{sys.version_info.major}.{sys.version_info.minor}",
        "torch": version("torch"),
        "machine": platform.machine(),
        "threads": THREADS,
    }


@cache
def commit(folder: Path = PACKAGE) -> str | None:
    """Return the current commit, with "+" if a file of the package has changed since; None without git."""

    def git(*arguments: str) -> str | None:
        try:
            run = subprocess.run(
                ["git", "-C", str(folder), *arguments], capture_output=True, text=True, check=False
            )
        except OSError:  # no git
            return None
        return run.stdout.strip() if run.returncode == 0 else None

    head = git("rev-parse", "HEAD")
    return head + ("+" if git("status", "--porcelain", ".") else "") if head else None


def _complete(spec: dict[str, Any]) -> dict[str, Any]:
    """Return a spec with the defaults of settings that are newer than its record."""
    from stopgrad.lab.ledger.control import SEEN
    from stopgrad.method import Method
    from stopgrad.training.settings import resolve, validate

    try:
        if spec["kind"] == "training":
            settings = validate(spec["settings"]).model_dump(mode="json", exclude={"recipe"})
            return {**spec, "settings": settings}
        given = spec["arguments"]
        if isinstance(given.get("method"), dict):  # a prediction, see `stopgrad.lab.ledger.prediction`
            settings = validate(given["settings"]).model_dump(mode="json", exclude={"recipe", "seed"})
            method = Method.model_validate(given["method"]).model_dump(mode="json")
            return {**spec, "arguments": {**given, "settings": settings, "method": method}}
        if isinstance(given.get("settings"), dict):  # an untrained encoder, see `stopgrad.lab.ledger.control`
            whole = resolve({"method": "byol", "recipe": "cifar", **given["settings"]})
            settings = whole.model_dump(mode="json", include=SEEN)
            return {**spec, "arguments": {**given, "settings": settings}}
    except ValueError:  # a setting that no longer exists
        pass
    return spec


def _read(path: Path) -> Record:
    try:
        content = json.loads(path.read_text(encoding="utf-8"))
        return Record(**{**content, "result": Result(**content["result"])})
    except (ValueError, TypeError, KeyError):
        raise UsageError(f"{path}: not a finished trial; delete it to have it run again") from None
