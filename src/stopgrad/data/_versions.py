"""What each version of ``data.rules`` does. A run keeps its version, and so its images, labels and splits."""

from dataclasses import dataclass, replace


@dataclass(frozen=True)
class DataRules:
    """The ways in which the versions differ. The defaults are those of the latest."""

    added_formats: bool = True  # JPEG 2000 and NIfTI files are images
    output_masks: bool = True  # what segmentation programs write beside an image counts as a mask
    volumes: bool = True  # data.stack may take the last axis of an array for slices
    patients: bool = True  # DICOM's PatientID is a group without being asked for
    label_kinds: bool = True  # a table may hold measurements, or several labels in a cell
    more_columns: bool = True  # a table may have one-hot labels, flags for splits, and folders
    legacy_suffixes: tuple[str, ...] = ()  # if any, `legacy_rules` finds these files and divides them
    decodes_first: bool = False  # damaged images are left out before the others are divided
    capped_holdout: bool = True  # see `held_out_count`
    legacy_resize: bool = False  # see `legacy_square`
    less_memory: bool = False  # see `FIRST_MEMORY`
    one_meaning: bool = True  # labels mean the same in Python objects, data sets and tables
    tools: bool = True  # the exports of labelling tools are read by their own conventions
    one_reading: bool = True  # a table is refused if its other columns put the labels in doubt


_SUFFIXES = (".bmp", ".jfif", ".jpe", ".jpeg", ".jpg", ".pgm", ".png", ".ppm", ".tif", ".tiff", ".webp")
_FIFTH = DataRules(one_reading=False)
_FOURTH = replace(_FIFTH, one_meaning=False, tools=False)
_THIRD = replace(
    _FOURTH, added_formats=False, output_masks=False, volumes=False, patients=False,
    label_kinds=False, more_columns=False,
)  # fmt: skip
_SECOND = replace(_THIRD, legacy_suffixes=(*_SUFFIXES, ".avif", ".gif", ".heic", ".heif", ".hif"))
_FIRST = replace(
    _THIRD, legacy_suffixes=_SUFFIXES, decodes_first=True, capped_holdout=False, legacy_resize=True,
    less_memory=True,
)  # fmt: skip
OPTIONS = {1: _FIRST, 2: _SECOND, 3: _THIRD, 4: _FOURTH, 5: _FIFTH, 6: DataRules()}
