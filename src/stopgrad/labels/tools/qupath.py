"""QuPath's tables of measurements. Its GeoJSON is read with the other files of geometries."""

from collections.abc import Iterable, Sequence

from stopgrad.data.usual_names import counted
from stopgrad.labels.tools.export import Export, Record

REGION = "Region*"
"""The class for the outline of an area to work in. QuPath itself never trains on it."""


def region_notes(count: int) -> list[str]:
    """Count the outlines that are left out."""
    return [f"not used: {counted(count, 'outline')} of the class {REGION}"] if count else []


def read_measurements(header: Sequence[str], rows: Iterable[Record]) -> Export | None:
    """Return the objects of a table, except the outlines of regions; None if it is not QuPath's."""
    label = next((name for name in ("Classification", "Class") if name in header), None)
    if label is None or "ROI" not in header or not any(name.startswith("Centroid X") for name in header):
        return None
    records = list(rows)
    objects = [(line, record) for line, record in records if record.get(label) != REGION]
    return Export(objects, None, label, region_notes(len(records) - len(objects)))
