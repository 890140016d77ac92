"""Keep the images of a patient in one split, by the headers of DICOM files."""

import re
from dataclasses import replace

import numpy as np

from stopgrad.data.assemble import Found
from stopgrad.data.decoding.formats.dicom import GROUP_TAGS, hashed
from stopgrad.data.files.caches.file_checks import Ints
from stopgrad.data.labels.folders.folder_layout import FEWEST_GROUPS
from stopgrad.data.settings import DataSettings
from stopgrad.data.splits.partition import split_by_row
from stopgrad.errors import UsageError

_NAMES_LOOKED_AT = 200


def with_patients(found: Found, settings: DataSettings) -> Found:
    """Add the groups that DICOM headers give; `UsageError` if no file has the tag of ``data.group``."""
    if settings.group in GROUP_TAGS and found.group is None:
        keys = found.checks.groups[:, GROUP_TAGS.index(settings.group)]
        if not keys.any():
            raise UsageError(f"data.group={settings.group}: no table has this column, and no file this tag")
        return _grouped(found, keys)
    if settings.group is not None or not settings.options.patients or not found.checks.groups.any():
        return found
    split = split_by_row(found.rows, len(found.store))
    patient = np.where(split >= 0, found.checks.groups[:, 0], 0)
    if not patient.any():
        return found
    notes, what = [*found.notes, *_in_file_names(found, patient)], "patients"
    if len(np.unique(patient[patient > 0])) == 1:  # one patient, or one name for all who were anonymised
        patient = np.where(split >= 0, found.checks.groups[:, GROUP_TAGS.index("StudyInstanceUID")], 0)
        what = "studies"
    if len(np.unique(patient[patient > 0])) < (2 if what == "patients" else FEWEST_GROUPS):
        notes.append("the DICOM headers name only one patient, so an accuracy says nothing about others")
        return replace(found, notes=tuple(notes))
    notes.append(f"the {what} in the DICOM headers are groups (see data.group)")
    return replace(_grouped(found, patient), notes=tuple(notes), groups_are_guessed=True)


def _grouped(found: Found, keys: Ints) -> Found:
    """Put the rows that share a key above 0 into one group, with all others of the groups that they have."""
    from scipy.sparse import coo_array
    from scipy.sparse.csgraph import connected_components

    rows = np.flatnonzero(keys)
    distinct, numbers = np.unique(keys[rows], return_inverse=True)
    names = [*(f"DICOM {key:x}" for key in distinct.tolist()), *found.group_names]
    group = np.full(len(keys), -1)
    if found.group is not None:
        group = np.where(found.group < 0, -1, found.group + len(distinct))
    both = group[rows] >= 0
    links = coo_array((np.ones(both.sum()), (numbers[both], group[rows][both])), shape=(len(names),) * 2)
    _, merged = connected_components(links, directed=False)
    group[rows] = numbers
    _, first = np.unique(merged, return_index=True)
    return replace(found, group=np.append(merged, -1)[group], group_names=[names[at] for at in first])


def _in_file_names(found: Found, patient: Ints) -> list[str]:
    for row in np.flatnonzero(patient)[:_NAMES_LOOKED_AT].tolist():
        path = found.store.name(row)
        pieces = {*re.split("[/.]", path), *re.split("[/._ ]", path)}
        if any(len(piece) > 3 and hashed(piece.encode()) == patient[row] for piece in pieces):
            return ["the paths of the files identify patients, and reports and files of vectors show paths"]
    return []
