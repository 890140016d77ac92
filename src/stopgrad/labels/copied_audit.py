"""Find the audit of a table that was copied or renamed without its hidden folder."""

import shutil
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

import numpy as np

from stopgrad._utils.files import whole_file
from stopgrad.classifiers.audit import Audit
from stopgrad.data.labels.tracking.history import AUDIT_FILE, LOTS
from stopgrad.data.labels.tracking.lines import Line
from stopgrad.data.labels.tracking.table import Table
from stopgrad.errors import UsageError
from stopgrad.labels.audit_file import AuditFiles
from stopgrad.stored.answers import AUDITED

FEWEST, PRESENT = 10, 0.9
"""Draws that identify an audit, and the share of its draws, up to the last shared one, that need a row."""


def follow_audit(
    table: Table | None, own: Callable[[], Audit | None], folders: Iterable[Path], files: AuditFiles
) -> Path | None:
    """Give a copied table the audit of its answers. Return its folder if it cannot be copied.

    ``own`` reads the audit that the table has. Another is also sought in the ``folders`` of the project.
    """
    if table is None or not any(one.asked == AUDITED for one in table.read().lines.values()):
        return None
    places = [table.folder.parent, Path.cwd(), *folders]
    if (found := folder_of_audit(table.read().lines, own(), places, files)) is None:
        return None
    with suppress(OSError):  # labels can be used where nothing can be written
        for name in (LOTS, AUDIT_FILE) if table.tracked else ():
            if (found / name).is_file():
                with whole_file(table.folder / name) as temporary:
                    shutil.copyfile(found / name, temporary)
        return None if table.tracked else found
    return found


def folder_of_audit(
    lines: Mapping[int, Line], own: Audit | None, places: Iterable[Path], files: AuditFiles
) -> Path | None:
    """Return the hidden folder, in one of the ``places``, of the audit that has asked for these lines.

    None if there is none, or if the table's ``own`` audit has come as far, or has gone another way.
    """
    asked = [row for row, line in lines.items() if line.asked == AUDITED]

    def progress(audit: Audit | None) -> tuple[int, int]:
        if audit is None or audit.table is None:
            return -1, 0
        return audit.table.number, int(np.isin(audit.table.drawn, asked).sum())

    def fits(audit: Audit | None) -> bool:
        if audit is None or audit.table is None:
            return False
        drawn = audit.table.drawn[audit.table.drawn >= 0]
        shared = np.flatnonzero(np.isin(drawn, asked))
        is_enough = len(shared) >= min(FEWEST, len(asked))
        return is_enough and bool(np.isin(drawn[: shared[-1] + 1], list(lines)).mean() >= PRESENT)

    def follows_own(audit: Audit | None) -> bool:
        if audit is None or audit.table is None or own is None or own.table is None or not fits(own):
            return True
        drawn = own.table.drawn
        return audit.table.number > own.table.number or np.array_equal(audit.table.drawn[: len(drawn)], drawn)

    found, furthest = None, progress(own)
    if furthest[1] == len(asked):
        return None
    for file in sorted({file for place in places for file in place.glob(f".*.stopgrad/{AUDIT_FILE}")}):
        with suppress(UsageError):  # a damaged audit is reported to those who use its table
            if fits(audit := files.read(file.parent)) and progress(audit) > furthest and follows_own(audit):
                found, furthest = file.parent, progress(audit)
    return found
