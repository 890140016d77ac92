"""Keep the audit of a table in its hidden folder. Images are found again by their names and contents."""

import zipfile
from functools import cached_property
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from stopgrad._utils.files import whole_file
from stopgrad.classifiers.audit import Audit, FixedTable
from stopgrad.classifiers.labels import Ints, lots_of
from stopgrad.data.files.storage import Stamp, stamp_of
from stopgrad.data.labels.tracking.history import AUDIT_FILE
from stopgrad.data.objects.store import Objects
from stopgrad.data.parts import Part
from stopgrad.errors import UsageError
from stopgrad.labels.lots import positions
from stopgrad.stored.formats import AUDITS, check_npz, stamp_npz

_ARRAYS = ("index", "turns", "drawn", "pool")


class AuditFiles:
    """Reads and writes audits of the images of ``part``. So many ``workers`` read the images, once."""

    def __init__(self, part: Part, workers: int | None) -> None:
        self._part, self._workers = part, workers
        self._last: dict[Path, tuple[Stamp, Audit]] = {}

    @cached_property
    def hashes(self) -> tuple[NDArray[np.float64], Ints]:
        """Those of the images' names, and of their contents."""
        part = self._part
        rows = np.array([part.row(i) for i in range(len(part))])
        return lots_of(part.ids), part.store.checksums(rows, self._workers)

    def read(self, folder: Path) -> Audit | None:
        """Return the audit in a hidden folder; do not change it. It covers no image that has changed."""
        if not (file := folder / AUDIT_FILE).is_file():
            return None
        stamp = stamp_of(file)
        if file not in self._last or self._last[file][0] != stamp:
            self._last[file] = stamp, self._read(file)
        return self._last[file][1]

    def save(self, audit: Audit, folder: Path) -> None:
        """Write an audit, with the `hashes`."""
        arrays = {"accuracy": np.array(audit.accuracy)} | (
            {"find": np.array(audit.find)} if audit.find else {}
        )
        if (table := audit.table) is not None:
            arrays |= {name: np.asarray(getattr(table, name)) for name in ("classes", "number", *_ARRAYS)}
            arrays["names"], arrays["checksums"] = self.hashes
        with whole_file(folder / AUDIT_FILE) as temporary:
            np.savez_compressed(temporary, allow_pickle=False, **arrays)
            stamp_npz(temporary, AUDITS)
        self._last.clear()

    def _read(self, file: Path) -> Audit:
        try:
            check_npz(file, AUDITS)
            with np.load(file) as stored:
                audit = Audit(float(stored["accuracy"]), find=stored.get("find", ()))
                if "classes" not in stored:
                    return audit
                arrays = {name: stored[name] for name in _ARRAYS}
                table = FixedTable(tuple(stored["classes"].tolist()), number=int(stored["number"]), **arrays)
                names, checksums = stored["names"], stored["checksums"]
        except (OSError, KeyError, EOFError, zipfile.BadZipFile) as error:
            raise UsageError(
                f"{file}: damaged; delete it to begin a new audit, your labels are safe"
            ) from error
        named, now = self.hashes
        by_name = positions(named, names)
        by_name[checksums[by_name] != now] = -1
        by_content = np.where(now != 0, positions(now, checksums), -1)
        by_content[np.isin(by_content, by_name) | (positions(now, now) < 0)] = -1  # a copy is a further image
        audit.table = table.take(self._with_followed(np.where(by_name >= 0, by_name, by_content), checksums))
        return audit

    def _with_followed(self, earlier: Ints, checksums: Ints) -> Ints:
        """Add to the ``earlier`` rows (N,) those of the objects that had other outlines in the audit."""
        part, is_gone = self._part, ~np.isin(np.arange(len(checksums)), earlier)
        if not isinstance(objects := part.store, Objects) or not is_gone.any() or (earlier >= 0).all():
            return earlier
        gone, then = (
            dict(zip(checksums[is_gone].tolist(), np.flatnonzero(is_gone), strict=True)),
            np.full(len(objects), -1),
        )
        for former, rows in objects.former_checksums():
            then[rows] = np.maximum(then[rows], [gone.pop(one, -1) for one in former.tolist()])
        return np.where(earlier >= 0, earlier, then[[part.row(i) for i in range(len(part))]])
