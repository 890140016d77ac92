"""The TSV files of EcoTaxa. Each object has a category, but only validated ones come from a person."""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence

from stopgrad.data.usual_names import counted
from stopgrad.labels.tools.export import Export, prediction_notes

CATEGORY = "object_annotation_category"
_STATUS, _FILE, _OBJECT = "object_annotation_status", "img_file_name", "object_id"
_TYPES = {"[t]", "[f]", ""}
"""The cells of the line below the headings, which says whether a column is text."""


def read_ecotaxa(
    header: Sequence[str], rows: Iterable[tuple[int, list[str]]], named: Collection[str], alone: bool
) -> Export:
    """Return the validated categories, and the ``named`` columns. Unless it is ``alone``, it needs none."""
    image, records, left_out = _FILE if _FILE in header else _OBJECT, [], Counter[str]()
    kept = [name for name in header if name in (image, CATEGORY) or name.casefold() in named]
    for line, cells in rows:
        row = dict.fromkeys(header, "") | dict(zip(header, cells, strict=False))
        if set(cells) <= _TYPES or cells == header:
            continue
        status = row.get(_STATUS, "validated").lower()
        if status not in ("validated", "v"):
            left_out["predicted" if status in ("predicted", "p") else "other"] += bool(row[CATEGORY])
            row |= {name: "" for name in kept if name.startswith(("object_annotation_", "classif_"))}
        records.append((line, {name: row[name] for name in kept}))
    labelled = sum(bool(record[CATEGORY]) for _, record in records)
    notes = prediction_notes(left_out["predicted"], labelled or not alone, "predicted categories")
    if left_out["other"]:
        notes.append(f"not used as labels: {counted(left_out['other'], 'row')} that nobody has validated")
    return Export(records, image, CATEGORY, notes)
