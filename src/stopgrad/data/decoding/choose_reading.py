"""Decide how the files of a data set are read: the number of channels, and one range for each band.

The headers of all files are known from the index. Values are taken from a sample, and only if some files are
not plain 8-bit pictures.
"""

from collections import Counter
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from stopgrad.data.decoding.decode import (
    UnreadableImage,
    denied_as_unreadable,
    inspect_image,
    open_raster,
)
from stopgrad.data.decoding.formats.pillow import COLOUR
from stopgrad.data.decoding.formats.raster import DOUBTFUL, Form, opacity
from stopgrad.data.decoding.range_losses import FEWEST_LEVELS, RangeLoss, RangeLosses, percentiles
from stopgrad.data.decoding.ranges import Floats, common_range, customary, envelope, extremes
from stopgrad.data.decoding.reading import MOST_BANDS, Range, Reading, Spans
from stopgrad.data.files.ahead import announced
from stopgrad.data.files.caches.file_checks import Checks, Ints
from stopgrad.data.files.stores import Store
from stopgrad.data.settings import DataSettings
from stopgrad.data.tiles.grid import file_of
from stopgrad.data.usual_names import counted, some
from stopgrad.data.workers.parallel import in_parallel
from stopgrad.errors import UsageError

SAMPLE, SMALLEST_SAMPLE, SAMPLED_VALUES = 512, 16, 1 << 28
"""Images of each form on which a range is measured. Large ones are fewer, with so many values together."""
MOST_PAGES = 32
"""More pages than this are taken for slices, not for bands."""


@dataclass(frozen=True)
class FileContents:
    """What the files of a data set hold.

    Attributes:
        decided: the values of the settings that were left open; none for plain 8-bit pictures.
        unfit: the rows that cannot give these channels, and why.
        says: bands, number types and range, in one line.
        warnings: what is left out of the files, or may be read wrongly.
        losses: what the range takes from the sample, and from all images that are decoded later.
        questions: as in `Found`.
        measured: those of the settings ``bands`` and ``range`` that the user has left to the files.
    """

    decided: dict[str, Any] = field(default_factory=dict)
    unfit: dict[int, str] = field(default_factory=dict)
    says: str = ""
    warnings: tuple[str, ...] = ()
    losses: RangeLosses | None = None
    questions: dict[str, str] = field(default_factory=dict)
    measured: tuple[str, ...] = ()


def settle(store: Store, checks: Checks, rows: Ints, settings: DataSettings) -> FileContents:
    """Look at the readable ``rows`` of a store, and decide what the settings leave open.

    Raises:
        UsageError: if there are too many bands, or the range has another number of them.
    """
    files, reading = _Files(store, checks, rows, settings.workers), settings.reading
    if not len(rows):
        return FileContents()
    if reading.pillow_only:
        return FileContents(unfit=files.unknown_to_pillow(), says="read as by versions before 0.3")
    unfit = files.drop_tables()
    if settings.options.volumes:
        reading = files.with_slices(reading)
    reading = files.with_channels(reading)
    unfit |= files.drop_unfit(reading)
    if (
        isinstance(reading.range, tuple)
        and reading.count > 1
        and len(reading.range) not in (1, reading.count)
    ):
        raise UsageError(
            f"data.range: {len(reading.range)} pairs for {reading.count} channels; give one pair, one for "
            "each channel, or null to measure them"
        )
    warnings = [*files.left_out(reading), *files.mixed_depths(reading), *files.without_slices(reading)]
    if reading.range is None:
        found = files.extremes(reading, SAMPLE)
        reading = reading.but(range=files.range(found))
    else:
        warnings += files.outside_range(reading)
    if reading.nodata and any(not form.type for form in files.groups):
        warnings.append("data.nodata is not applied to 8-bit images")
    decided = {name: value for name, value in reading if value != getattr(settings, name)}
    losses, questions = files.losses(reading), files.about_bands(reading)
    if losses is not None and (question := losses.question(reading.range)):
        questions["range"] = question
    measured = ("bands",) * (settings.channels is None) + ("range",) * (settings.range is None)
    return FileContents(decided, unfit, files.describe(reading), tuple(warnings), losses, questions, measured)


def tables_among(store: Store, checks: Checks, rows: Ints) -> dict[int, str]:
    """Return the ``rows`` that are arrays but no images, such as saved vectors, with the reason."""
    return _Files(store, checks, rows, None).drop_tables()


class _Files:
    """The rows of a store, grouped by their form; the most common form comes first."""

    def __init__(self, store: Store, checks: Checks, rows: Ints, workers: int | None) -> None:
        self.store, self.checks, self.workers = store, checks, workers
        self._percentiles: dict[int, tuple[str, Floats]] = {}
        plain = (checks.forms[rows] == COLOUR).all(1)
        groups, others = [(COLOUR, rows[plain])], rows[~plain]
        if len(others):
            forms, which = np.unique(checks.forms[others], axis=0, return_inverse=True)
            groups += [(Form(*form), others[which.ravel() == i]) for i, form in enumerate(forms.tolist())]
        self.groups = {
            form: np.sort(own) for form, own in sorted(groups, key=lambda g: -len(g[1])) if len(own)
        }

    def with_slices(self, reading: Reading) -> Reading:
        """Take the last axis of arrays for slices, if ``stack`` is given and finds no others."""
        is_open = reading.channels is None or (reading.channels == 1 and reading.range is None)
        if not is_open or not self.without_slices(reading):
            return reading
        form, rows = next(iter(self.groups.items()))
        is_volume = form.bands > 4 and file_of(self.store.name(int(rows[0]))).lower().endswith(".npy")
        return reading.but(bands_are_slices=is_volume)

    def without_slices(self, reading: Reading) -> list[str]:
        """Return a warning if ``stack`` chooses among slices, but the files have bands instead."""
        forms = [form.sliced(reading) for form in self.groups]
        if reading.stack in ("auto", "bands") or reading.bands or any(form.frames > 1 for form in forms):
            return []
        if all(form.bands in (1, 3) for form in forms):
            return []
        return ["data.stack has no effect on bands; if they are slices, add --set data.bands_are_slices=true"]

    def mixed_depths(self, reading: Reading) -> list[str]:
        """Return a warning if files that share a range state different numbers of bits."""
        counts = self._tally({form: form.bits for form in self.groups if form.bits})
        if len(counts) < 2 or reading.range == "image":
            return []
        (usual, _), *others = counts.most_common()
        odd = np.concatenate([rows for form, rows in self.groups.items() if form.bits not in (0, usual)])
        return [
            f"{counted(len(odd))} with {some(str(bits) for bits, _ in others)} bits beside {usual}: "
            f"{some(map(self.store.name, odd.tolist()))}; if their scales differ, add --set data.range=image"
        ]

    def with_channels(self, reading: Reading) -> Reading:
        """Decide whether pages are bands, and give the encoder the bands that most files have."""
        if reading.bands or reading.channel_files:
            return reading.but(channels=reading.count)
        if reading.channels is not None:
            return reading
        if reading.stack == "auto" and any(form.pages for form in self.groups):
            planes = self._tally({f: f.frames if f.pages else f.bands + bool(f.alpha) for f in self.groups})
            usual, count = planes.most_common(1)[0]
            if not 1 < usual <= MOST_PAGES or count < 0.9 * planes.total():
                reading = reading.but(stack="middle")
        bands = self._tally({form: self._bands(form, reading) for form in self.groups}).most_common(1)[0][0]
        if bands > MOST_BANDS:
            raise UsageError(
                f"{self.store.place}: {bands:,} bands exceed the limit of {MOST_BANDS}; choose some with "
                "--set data.bands=1,2,3"
            )
        return reading if bands == 3 else reading.but(channels=bands)

    def _tally(self, values: dict[Form, int]) -> Counter[int]:
        counts: Counter[int] = Counter()
        for form, value in values.items():
            counts[value] += len(self.groups[form])
        return counts

    def _bands(self, form: Form, reading: Reading) -> int:
        """Return the channels that files of a form ask for; 3 for grey ones."""
        form = form.sliced(reading)
        if form.frames > 1 and (reading.stack == "bands" or (form.pages and reading.stack == "auto")):
            return form.under(Reading(stack="bands")).bands
        bands = form.bands + self._alpha_is_data(form)
        return 3 if bands == 1 else bands

    def _alpha_is_data(self, form: Form) -> bool:
        votes = []
        for row in self._sample(form, 7) if form.alpha == DOUBTFUL else ():
            try:
                with denied_as_unreadable(self.store), open_raster(self.store.open(row)) as raster:
                    values = raster.frame(0)
            except UnreadableImage:
                continue
            if values[-1].min() != values[-1].max():
                votes.append(opacity(values) is None)
            elif values[-1].any():
                votes.append(False)
        return 2 * sum(votes) > len(votes)

    def _sample(self, form: Form, most: int) -> list[int]:
        rows = self.groups[form]
        values = form.bands * float(np.mean(self.checks.height[rows] * self.checks.width[rows]))
        count = min(most, max(SMALLEST_SAMPLE, int(SAMPLED_VALUES / values)))
        # forms of one number type share the sample: stacks may have hundreds of depths
        alike = sum(len(own) for other, own in self.groups.items() if other.type == form.type)
        return sorted(np.random.RandomState(0).permutation(rows)[: -(-count * len(rows) // alike)].tolist())

    def drop_tables(self) -> dict[int, str]:
        """Forget arrays beside pictures that have the size of none, such as saved vectors; return them."""
        rows, name = np.concatenate(list(self.groups.values())), self.store.name
        deep = [row for form, own in self.groups.items() if form.type for row in own.tolist()]
        arrays = [row for row in deep if name(row).lower().endswith(".npy")]
        if not 0 < len(arrays) <= len(rows) / 2:
            return {}
        size = self.checks.height << 32 | self.checks.width
        tables = np.array(arrays)[~np.isin(size[arrays], size[np.setdiff1d(rows, arrays)])]
        left = {form: np.setdiff1d(own, tables) for form, own in self.groups.items()}
        self.groups = {form: own for form, own in left.items() if len(own)}
        return dict.fromkeys(tables.tolist(), "an array with another size than all pictures")

    def drop_unfit(self, reading: Reading) -> dict[int, str]:
        """Forget the rows with too few bands, and return them with the reason."""
        unfit: dict[int, str] = {}
        for form in list(self.groups):
            try:
                reading.chosen(form.under(reading).bands)
            except ValueError as error:
                unfit |= dict.fromkeys(self.groups.pop(form).tolist(), str(error))
        return unfit

    def unknown_to_pillow(self) -> dict[int, str]:
        """Return the rows that decoder 1 cannot read, with the reason."""
        unfit = {}
        for form, rows in self.groups.items():
            for row in rows.tolist():
                if form != COLOUR or self.store.name(row).lower().endswith((".tif", ".tiff", ".npy", ".dcm")):
                    try:
                        inspect_image(self.store.open(row), pillow_only=True)
                    except UnreadableImage as error:
                        unfit[row] = f"{error} (with data.decoder=1, as in runs before version 0.3)"
        return unfit

    def extremes(self, reading: Reading, most: int) -> dict[str, Floats]:
        """Return the `extremes` (N, C, 4) of a sample of each number type that needs a range."""

        def look(row: int) -> tuple[str, Floats, Floats] | None:
            try:
                with denied_as_unreadable(self.store), open_raster(self.store.open(row), reading) as raster:
                    values = raster.sample(reading)
                    return raster.form.dtype, extremes(values), percentiles(values)
            except UnreadableImage:  # it is reported when the images are loaded
                return None

        rows = [row for form in self.groups if form.type for row in self._sample(form, most)]
        if not rows:
            return {}
        found = []
        measured = in_parallel(announced(look, self.store), rows, "Measuring the values", self.workers)
        for row, one in zip(rows, measured, strict=True):
            if one is not None:
                dtype, ends, levels = one
                found.append((dtype, ends))
                self._percentiles[row] = dtype, levels
        bands = max((len(ends) for _, ends in found), default=0)
        return {
            dtype: np.stack([np.resize(ends, (bands, 4)) for own, ends in found if own == dtype])
            for dtype in dict(found)
        }

    def losses(self, reading: Reading) -> RangeLosses | None:
        """Return what the range takes from the images that `extremes` has seen; None without a range."""
        if reading.range in (None, "image"):
            return None
        losses = RangeLosses(len(self.store), self.store.name)
        for row, (dtype, values) in self._percentiles.items():
            if spans := reading.spans_of(dtype):
                losses.add(row, RangeLoss.of(values, spans, dtype), warn=False)
        return losses

    def range(self, found: dict[str, Floats]) -> Range | None:
        """Return the range for some `extremes`. Number types share it unless they have different scales."""
        if not found:
            return None
        each = {dtype: common_range(ends) for dtype, ends in found.items()}
        if any(not form.type for form in self.groups):  # keep the look of the 8-bit pictures beside them
            each = {dtype: customary(*envelope(spans), dtype) or spans for dtype, spans in each.items()}
        if len(set(each.values())) == 1:
            return next(iter(each.values()))
        shared = common_range(np.concatenate(list(found.values())))
        alike = all(min(_levels(own, shared), _levels(shared, own)) > 255 / 3 for own in each.values())
        return shared if alike else each

    def outside_range(self, reading: Reading) -> list[str]:
        """Return warnings if a given range does not suit these files."""
        types = list(dict.fromkeys(form.dtype for form in self.groups if form.type))
        if not types and self.groups and reading.range != "image":
            return ["data.range is not applied, because these are 8-bit images"]
        warnings = []
        plain = sum(len(rows) for form, rows in self.groups.items() if not form.type)
        if plain and reading.range != "image":
            warnings.append(f"data.range is not applied to {counted(plain, '8-bit image')} among the others")
        if own := [dtype for dtype in types if reading.spans_of(dtype) is None]:
            warnings.append(
                f"each {' or '.join(own)} image is scaled by its own values, because the run has no range "
                "for them; set data.range to keep differences in brightness"
            )
        for dtype, ends in (self.extremes(reading, SMALLEST_SAMPLE) if own != types else {}).items():
            found, given = common_range(ends), reading.spans_of(dtype)
            if given and min(_levels(found, given), 4 * _levels(given, found)) < FEWEST_LEVELS:
                warnings.append(
                    f"{dtype} images have values from {_from_to(found)}, but data.range is "
                    f"{_from_to(given)}, so they may be nearly blank"
                )
        return warnings

    def about_bands(self, reading: Reading) -> dict[str, str]:
        """Return the question which bands to use, if some files have more than are read."""
        for form, rows in self.groups.items():
            if "bands" in form.losses(reading):
                first = ",".join(map(str, range(1, reading.count + 1)))
                return {
                    "bands": f"{self.store.name(int(rows[0]))} has {form.under(reading).bands} bands, but "
                    f"{reading.count} are used; say which, as in --set data.bands={first}"
                }
        return {}

    def left_out(self, reading: Reading) -> list[str]:
        """Return a warning for each way in which files hold more than is read."""
        found: dict[str, list[Form]] = {}
        for form in self.groups:
            for kind in self._losses(form, reading):
                found.setdefault(kind, []).append(form)
        lines = []
        for kind, forms in found.items():
            others = sum(len(self.groups[form]) for form in forms) - 1
            name = self.store.name(int(self.groups[forms[0]][0]))
            like = f" (and {others:,} like it)" if others else ""
            lines.append(f"{name}{like}: {self._losses(forms[0], reading)[kind]}")
        return lines

    def _losses(self, form: Form, reading: Reading) -> dict[str, str]:
        losses = form.losses(reading)
        if form.under(reading).alpha and self._alpha_is_data(form):
            losses["alpha"] = f"band {form.bands + 1} is marked as alpha but looks like data; see data.bands"
        return losses

    def describe(self, reading: Reading) -> str:
        """Return bands, number types and range in one line."""
        bands = {form.under(reading).bands for form in self.groups}
        if reading.bands:
            what = f"bands {', '.join(map(str, reading.bands))} of {max(bands, default=0)}"
        elif reading.count == 1 or bands == {1}:
            what = "grey"
        else:
            what = f"{reading.count} bands"
        types = []
        for dtype in dict.fromkeys(form.dtype for form in self.groups):
            spans = ((0, 255),) if dtype == "uint8" else reading.spans_of(dtype)
            each = " (each band has its own range)" if len(set(spans or ())) > 1 else ""
            types.append(
                f"{dtype} from {_from_to(spans)}{each}" if spans else f"{dtype} scaled image by image"
            )
        return ", ".join([what, *types])


def _levels(values: Spans, given: Spans) -> float:
    """Return how many of the 255 steps of a given range some values cover."""
    (low, high), (black, white) = envelope(values), envelope(given)
    return 255 * (min(high, white) - max(low, black)) / (white - black)


def _from_to(spans: Spans) -> str:
    return "{:,.6g} to {:,.6g}".format(*envelope(spans))
