"""The files that `classify` writes. They are checked before any long work."""

from dataclasses import dataclass
from pathlib import Path

from stopgrad._utils.progress import phase
from stopgrad.data.files.storage import Place, check_writable, place_of, resolved
from stopgrad.errors import UsageError, local_output, require
from stopgrad.jobs.classifying._geo_files import check_layers, write_layers
from stopgrad.jobs.classifying._onnx import export_onnx
from stopgrad.jobs.classifying._outcome import Outcome
from stopgrad.jobs.classifying._own_tables import CLASSES, OwnTables
from stopgrad.jobs.classifying.class_maps import draw_scenes
from stopgrad.jobs.classifying.map_folder import LAYERS, TABLES, MapFolder
from stopgrad.jobs.counts import count_columns
from stopgrad.jobs.fitting import DECIDED_BY
from stopgrad.jobs.images import Source
from stopgrad.jobs.tables import check_result, write_result


@dataclass(frozen=True)
class Outputs:
    """The table or map ``out``, the table of ``counts``, and the ``onnx`` file, as far as they are wanted."""

    out: Place | None
    counts: Place | None
    onnx: str | Path | None

    @classmethod
    def checked(cls, out: str | Path | None, counts: str | Path | None, onnx: str | Path | None) -> "Outputs":
        """Return the outputs that a user has named; `UsageError` if one cannot be written."""
        outputs = cls(
            None if out is None else place_of(out), None if counts is None else place_of(counts), onnx
        )
        local_output(onnx, "--onnx")
        tables = outputs._tables
        for flag, place in tables.items():
            check_result(place, (*TABLES, *LAYERS) if flag == "--out" else TABLES, flag=flag)
        if len({resolved(place) for place in tables.values()}) < len(tables):
            raise UsageError("--counts and --out name the same file; choose another name")
        if onnx is not None:
            require("onnx", "onnx")
            if Path(onnx).suffix.lower() != ".onnx" or Path(onnx).is_dir():
                raise UsageError(f"--onnx {onnx}: choose the name of a file that ends in .onnx")
            check_writable(Path(onnx))
        return outputs

    @property
    def _tables(self) -> dict[str, Place]:
        """The tables by their flags."""
        by_flag = {"--out": self.out, "--counts": self.counts}
        return {flag: place for flag, place in by_flag.items() if place is not None}

    def spare(self, labels: str | Place) -> None:
        """Raise `UsageError` if an output would replace this table of labels."""
        for flag, place in self._tables.items():
            if resolved(place_of(labels)) in (resolved(place), resolved(MapFolder(place).place)):
                raise UsageError(f"{flag} {place}: this is your table of labels; choose another name")

    def check_maps(self, source: Source) -> None:
        """Raise `UsageError` if the maps of these images cannot be written."""
        if self.out is None:
            return
        if self.out.suffix.lower() in LAYERS:
            check_layers(self.out, source.images.part)
        if source.settings.tile:
            MapFolder(self.out).check()

    def write_tables(self, outcome: Outcome) -> tuple[str | None, str | None]:
        """Write counts, table and maps. Return the place of the table, and the folder of the pictures."""
        if self.counts is not None:
            _write_counts(outcome, self.counts)
        if self.out is None:
            return None, None
        written = _write_table(outcome, self.out)
        return str(written), _draw_maps(outcome, MapFolder(self.out))

    def write_onnx(self, outcome: Outcome) -> str | None:
        """Export the encoder with the model, and return the file."""
        if self.onnx is None:
            return None
        with phase("Exporting"):
            outcome.notes += export_onnx(outcome.answers.model, outcome.collection, Path(self.onnx))
        if outcome.is_lowered:
            outcome.notes.append("the ONNX file sees no shift, so it is more confident than the table")
        if DECIDED_BY in outcome.table:
            outcome.notes.append("the ONNX file always uses the full encoder, so a few classes may differ")
        return str(self.onnx)


def _write_counts(outcome: Outcome, place: Place) -> None:
    if "class" in outcome.table:
        columns = count_columns(outcome.answers.figures["counts"], outcome.table["class"])
        outcome.notes += write_result(place, columns)
    else:
        outcome.notes.append(f"{place} was not written: measurements have no classes to count")


def _write_table(outcome: Outcome, out: Place) -> Place:
    """Write the table or the map. Return its file, or a folder if each scene gets a file of its own."""
    if out.suffix.lower() in LAYERS:
        with phase("Writing the map", kept=False):
            out, notes = write_layers(
                out, outcome.collection.part, outcome.table, outcome.answers.model.classes
            )
    else:
        notes = write_result(out, outcome.table)
        if isinstance(out, Path) and out.match(f"{CLASSES.stem}*{CLASSES.suffix}"):
            OwnTables.of(outcome.collection.source, outcome.labels_name).remember(out)
    outcome.notes += notes
    return out


def _draw_maps(outcome: Outcome, map_folder: MapFolder) -> str | None:
    """Draw the classes of each scene, and return the folder of these pictures."""
    answers = outcome.answers
    classes = answers.model.classes
    pictures = draw_scenes(outcome.collection, answers.columns["class" if classes else "value"], classes)
    maps = map_folder.replace(pictures)
    outcome.notes += map_folder.notes
    return maps
