"""Keep the audit of a table in its hidden folder. Images are found again by their names and contents."""

import zipfile
from pathlib import Path

import numpy as np

from stopgrad._utils.files import whole_file
from stopgrad.classifiers.audit import Audit, FixedTable
from stopgrad.classifiers.labels import Ints, lots_of
from stopgrad.data.parts import Part
from stopgrad.errors import UsageError
from stopgrad.labels.record.lots import positions
from stopgrad.labels.tracking.history import AUDIT_FILE
from stopgrad.stored.formats import AUDITS, check_npz, stamp_npz

_ARRAYS = ("index", "turns", "drawn", "pool")


def read_audit(folder: Path, part: Part) -> Audit | None:
    """Return the audit in a hidden folder, for the images of ``part``. It covers none that has changed."""
    if not (file := folder / AUDIT_FILE).is_file():
        return None
    try:
        check_npz(file, AUDITS)
        with np.load(file) as stored:
            audit = Audit(float(stored["accuracy"]))
            if "classes" not in stored:
                return audit
            arrays = {name: stored[name] for name in _ARRAYS}
            table = FixedTable(tuple(stored["classes"].tolist()), number=int(stored["number"]), **arrays)
            names, checksums = stored["names"], stored["checksums"]
    except (OSError, KeyError, EOFError, zipfile.BadZipFile) as error:
        raise UsageError(f"{file}: damaged; delete it to begin a new audit, your labels are safe") from error
    now = _checksums(part)
    by_name = positions(lots_of(part.ids), names)
    by_name[checksums[by_name] != now] = -1
    by_content = np.where(now != 0, positions(now, checksums), -1)
    by_content[np.isin(by_content, by_name) | (positions(now, now) < 0)] = -1  # a copy is a further image
    audit.table = table.take(np.where(by_name >= 0, by_name, by_content))
    return audit


def save_audit(audit: Audit, folder: Path, part: Part) -> None:
    """Write the audit of the images of ``part``, with hashes of their names and contents."""
    arrays = {"accuracy": np.array(audit.accuracy)}
    if (table := audit.table) is not None:
        arrays |= {name: np.asarray(getattr(table, name)) for name in ("classes", "number", *_ARRAYS)}
        arrays |= {"names": lots_of(part.ids), "checksums": _checksums(part)}
    with whole_file(folder / AUDIT_FILE) as temporary:
        np.savez_compressed(temporary, allow_pickle=False, **arrays)
        stamp_npz(temporary, AUDITS)


def _checksums(part: Part) -> Ints:
    return part.store.checksums(np.array([part.row(i) for i in range(len(part))]), part.workers)
