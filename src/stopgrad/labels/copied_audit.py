"""Find the audit of a table that was copied or renamed without its hidden folder."""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

import numpy as np

from stopgrad.classifiers.audit import Audit
from stopgrad.data.labels.tracking.history import AUDIT_FILE
from stopgrad.data.labels.tracking.lines import Line
from stopgrad.errors import UsageError
from stopgrad.labels.audit_file import AuditFiles
from stopgrad.stored.answers import AUDITED

FEWEST, PRESENT = 10, 0.9
"""Draws that identify an audit, and the share of its draws, up to the last shared one, that need a row."""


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
