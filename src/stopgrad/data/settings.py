"""Settings of the data set."""

import math
import re
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any, Literal, Self

from pydantic import ConfigDict, Field, field_validator
from pydantic.json_schema import SkipJsonSchema

from stopgrad._utils.paths import refuse_credentials
from stopgrad._utils.resize import Fit
from stopgrad.data._versions import OPTIONS, DataRules
from stopgrad.data.decoding.reading import Reading

RULES = 6
TABLE_RULES = 3
"""The first rules that know tables, layouts and groups."""
FOR_FOLDERS = {"labels", "layout", "group", "batch", "exclude", "channel_files", "tile", "objects"}
NONE = "none"


class Opened:
    """What a call has opened for some data settings. It is no setting: it is neither compared nor stored.

    Attributes:
        images: the `GivenImages` of a Python object.
        splits: the `Kept` splits of a run, which its images keep. New images get a split too.
        exactly: whether, as for resuming, new images and labels are left out and other changes are errors.
        deadline: the `time.time` at which the first reading of scenes gives up.
        classes: names that are classes in the table that is read, even if they look like a doubt.
        inherited: the settings that a run lends to other images. If these may not fit, the user is asked.
    """

    def __init__(
        self, images: Any = None, splits: Any = None, exactly: bool = False, deadline: float = math.inf,
        classes: frozenset[str] = frozenset(), inherited: frozenset[str] = frozenset(),
    ) -> None:  # fmt: skip
        self.classes, self.inherited = classes, inherited
        self.images, self.splits, self.exactly, self.deadline = images, splits, exactly, deadline

    def but(self, **changes: Any) -> "Opened":
        """Return a changed copy."""
        return Opened(**vars(self) | changes)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Opened)

    def __hash__(self) -> int:
        return 0

    def __deepcopy__(self, memo: object) -> Self:
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        """Send nothing to other processes, which open their own."""
        return Opened, ()


class DataSettings(Reading):
    """The images to train on, and how they are read."""

    model_config = ConfigDict(
        hide_input_in_errors=True,  # it may be a URL with credentials
        arbitrary_types_allowed=True,
    )

    name: str = "digits"
    """Path or URL of a folder of images, or name of a data set: digits, folder, cifar10, cifar100, stl10,
    tiny-imagenet, ilsvrc2012 (ImageNet), hf:NAME (from Hugging Face), webdataset."""
    dir: Path | None = None
    """Path of the data set on disk: its folder, its official archive, or its WebDataset shards."""
    image_size: int | None = Field(default=None, ge=4, le=4096)
    """Resize images to this width and height in pixels when they are loaded, which is much faster. They
    are cropped, padded or squeezed as for the encoder. null keeps every image as it is."""
    mean: tuple[float, ...] | None = None
    """Mean of each colour channel, for pixels from 0 to 1. It is subtracted from the images. null uses the
    value that the starting weights were trained with, or else the mean of the data."""
    std: tuple[Annotated[float, Field(gt=0)], ...] | None = None
    """Standard deviation of each colour channel. After subtracting the mean, images are divided by it. null
    works as for data.mean."""
    download: bool = False
    """Download the official archive to data.dir if it is missing."""
    limit: int | None = Field(default=None, ge=1)
    """Train on at most this many images. null uses all."""
    image: str | None = None
    """The column that holds the file names (table of labels) or the images (Hugging Face), or their file
    ending (WebDataset). null finds it automatically."""
    label: str | None = None
    """The column that holds the labels (table of labels, Hugging Face), or their file ending (WebDataset).
    null finds it automatically, if there is one."""
    label_kind: Literal["auto", "classes", "measurements"] = "auto"
    """What the labels of a table are. auto recognises measurements, and cells with several labels."""
    no_label: tuple[str, ...] | None = None
    """The cells of a table, or the values of a raster, that mean no label. none: there are no further ones.
    null asks about those that may as well be a class: null and unsorted in a table, and 0 in a raster."""
    labels: str | None = None
    """Folders: a table with a file name and a label in each row, and perhaps a split and a group. null uses
    metadata.csv if the folder has one, and none does not."""
    layout: str = "auto"
    """Folders: what each level of subfolders is, from the top, such as split/class or any/group/class. flat
    gives them no meaning. auto goes by their names, and leaves out masks."""
    group: str | None = None
    """Folders: what must stay in one split, such as a patient or a clip. A column of the table; folder for
    the folder that an image lies in; a regular expression whose parentheses find it in the path; the DICOM
    tag PatientID, StudyInstanceUID or SeriesInstanceUID; or none. null uses a column with a usual name or the
    subfolders of the classes, and PatientID."""
    exclude: tuple[str, ...] = ()
    """Folders: names of files or subfolders to leave out. They may have wildcards."""
    held_out: float | None = Field(default=None, gt=0, le=0.35)
    """Share of the training images that is set aside for a missing validation or test part, each. With
    labels, only labelled images count. null is a tenth, or about 2,500 images if that is fewer."""
    rules: Literal[1, 2, 3, 4, 5, 6] = 6
    """Version of the rules that find labels and splits. Runs of releases 0.1 to 0.5 have 1 to 5, so that
    they keep theirs. Any of the five settings above brings at least 3."""
    split: str = "train"
    """Hugging Face: the split to train on."""
    subset: str | None = None
    """Hugging Face: name of the subset, if the data set has several."""
    streaming: bool = False
    """Hugging Face: download the images during training, instead of all of them before it."""
    workers: int | None = Field(default=None, ge=0)
    """Number of processes or threads that read images. 0 reads them in the main process, one after the
    other. null uses one per processor."""
    tile: int | None = Field(default=None, ge=8, le=8192)
    """Folders: cut each image into square tiles of this many pixels, and use these as the images. null or 0
    takes images whole."""
    objects: str | None = None
    """Folders: masks, boxes or points, as a file or a folder. The objects that they mark are then the images.
    null or none takes images whole."""
    check_objects: bool = True
    """Stop if the objects do not fit their images, or if the numbers of a mask are not one object each.
    false takes them as they are."""
    objects_upright: bool | None = None
    """For photographs that their EXIF tag turns: whether the objects were marked in the upright image, or in
    the pixels as they are stored. null goes by the size that their file states, or else by its program."""
    position_rules: Literal[1, 2] = 2
    """Version of the rules that read objects and tables of positions. Runs of earlier releases have 1, so
    that they keep their objects and labels."""
    window: int | None = Field(default=None, ge=8, le=8192)
    """The side in pixels of the square around each object that the encoder sees. null chooses it by the size
    of the objects."""
    empty_spread: float | None = Field(default=0.0, ge=0)
    """A tile is skipped as empty if in each band its values differ by at most this much, no-data aside. null
    keeps all tiles."""
    most_nodata: float = Field(default=0.1, ge=0, le=1)
    """A tile is skipped if more than this share of a band is no-data. 1 keeps all."""
    most_glass: float = Field(default=0.9, ge=0, le=1)
    """A tile of a slide is skipped if more than this share of it is bare glass. 1 keeps all."""
    pixel_size: float | None = Field(default=None, ge=0, allow_inf_nan=False)
    """The side of a pixel in metres, such as 10 or 0.5e-6. Scenes with other pixels are cut into tiles that
    cover the same ground. null takes the median of what the scenes state, and 0 ignores their resolution."""
    label_cover: float = Field(default=0.5, ge=0, le=0.99)
    """Polygons, boxes or a raster label a tile if one class covers more than this share of it."""
    label_crs: str | None = Field(default=None, pattern=r"^(pixels|microns|scene|[A-Za-z]+:\d+)$")
    """What the coordinates of points and polygons are: pixels, microns, scene for the reference system of the
    scenes, or a code such as EPSG:4326. null takes it from the file, or else from where they lie."""
    label_boxes: bool = True
    """With width and height, x and y of a table are a box. With false they are a point, and a table that
    gives each scene one label has no other positions."""
    label_layer: str | None = None
    """The layer with the labels, if a GeoPackage has several."""
    batch: str | None = None
    """Folders: the lab, plate or day of each image, which adapt and classify then compare. A column of the
    table or of metadata.csv; a level of subfolders, 1 for the top; a regular expression as for data.group; or
    none. null uses the level batch of data.layout, if it has one."""
    opened: SkipJsonSchema[Opened] = Field(default=Opened(), exclude=True, repr=False)

    @field_validator("tile", mode="before")
    @classmethod
    def _zero_is_none(cls, value: Any) -> Any:
        return None if value == 0 else value

    @field_validator("objects", mode="before")
    @classmethod
    def _none_is_none(cls, value: Any) -> Any:
        return (
            None if value == NONE else str(value) if isinstance(value, Path) or type(value) is int else value
        )

    @field_validator("labels", "image", "label", "group", "batch", "label_layer", mode="before")
    @classmethod
    def _as_text(cls, value: Any) -> Any:
        return str(value) if isinstance(value, Path) or type(value) is int else value

    @field_validator("name", "dir", "labels", "objects")
    @classmethod
    def _no_credentials(cls, value: Any) -> Any:
        refuse_credentials(value)
        return value

    @field_validator("exclude", mode="before")
    @classmethod
    def _listed(cls, value: Any) -> Any:
        return [name.strip() for name in str(value).split(",")] if isinstance(value, str | int) else value

    @field_validator("no_label", mode="before")
    @classmethod
    def _marks(cls, value: Any) -> Any:
        marks = str(value).split(",") if isinstance(value, str | int) else value
        if not isinstance(marks, list | tuple):
            return value
        return [] if value == NONE else ["null" if mark is None else str(mark).strip() for mark in marks]

    @field_validator("layout")
    @classmethod
    def _known_levels(cls, value: str) -> str:
        named = [level for level in value.split("/") if level != "any"]
        if value not in ("auto", "flat") and len({"split", "class", "group", "batch"} & set(named)) < len(
            named
        ):
            raise ValueError(
                "must be auto, flat, or levels such as split/class, of split, class, group, batch and any"
            )
        return value

    @field_validator("batch")
    @classmethod
    def _possible_level(cls, value: str | None) -> str | None:
        if value is not None and (not value.strip() or (value.isdecimal() and not 0 < int(value) < 100)):
            raise ValueError("must be a column, or a level of subfolders, 1 for the top")
        return value

    @field_validator("group", "batch")
    @classmethod
    def _valid_pattern(cls, value: str | None) -> str | None:
        try:
            if value and "(" in value and not re.compile(value).groups:
                raise ValueError("needs parentheses around the name of the group")
        except re.error as error:
            raise ValueError(f"is not a regular expression: {error}") from None
        return value

    @property
    def group_pattern(self) -> re.Pattern[str] | None:
        """The regular expression that ``group`` is, if any."""
        return re.compile(self.group) if self.group and "(" in self.group else None

    @property
    def group_column(self) -> str | None:
        """The column that ``group`` names, if any."""
        return None if self.group in (NONE, "folder") or self.group_pattern else self.group

    @property
    def batch_level(self) -> int | None:
        """The level of subfolders that names the batches, counted from 1, if any."""
        if self.batch is None and "batch" in (levels := self.layout.split("/")):
            return levels.index("batch") + 1
        return int(self.batch) if self.batch and self.batch.isdecimal() else None

    @property
    def batch_column(self) -> str | None:
        """The column that ``batch`` names, if any."""
        return None if self.batch == NONE or self.batch_level or "(" in (self.batch or "") else self.batch

    @property
    def names_batches(self) -> bool:
        """Whether the images are said to have batches."""
        return self.batch not in (None, NONE) or self.batch_level is not None

    @property
    def for_folders(self) -> list[str]:
        """The settings that are set, of those that only folders have."""
        return list(self.model_dump(include=FOR_FOLDERS, exclude_defaults=True))

    @property
    def has_scenes(self) -> bool:
        """Whether the images are tiles or objects, and so are regions of their files."""
        return bool(self.tile or self.objects)

    @property
    def rules_in_use(self) -> int:
        """``rules``, unless a setting needs later ones."""
        return max(self.rules, TABLE_RULES) if self.for_folders or self.held_out else self.rules

    @property
    def options(self) -> DataRules:
        """What these rules do. Where a setting needs later ones, those find and divide the images."""
        if self.rules >= TABLE_RULES or self.rules_in_use == self.rules:
            return OPTIONS[self.rules]
        return replace(OPTIONS[self.rules], legacy_suffixes=(), decodes_first=False)

    @property
    def reading(self) -> Reading:
        """The settings that decide which pixels a file gives."""
        return Reading(**{name: getattr(self, name) for name in Reading.model_fields})

    def fitted(self, fit: Fit) -> "DataSettings":
        """Return these settings for an encoder that crops, pads or squeezes. They are not for storing."""
        return self if fit == "crop" else _Fitted.model_validate({**dict(self), "fit": fit})

    def following(self, splits: Any, exactly: bool = False) -> Self:
        """Return these settings with the splits of a run, or with none; see `Opened`."""
        return self.but(opened=self.opened.but(splits=splits, exactly=exactly))

    def with_classes(self, classes: Iterable[str]) -> Self:
        """Return these settings for a table in which some names are classes, whatever they look like."""
        return self.but(opened=self.opened.but(classes=frozenset(classes)))

    def is_cut_as(self, other: "DataSettings") -> bool:
        """Whether both give the same tiles of a folder, or its objects in any segmentation, or neither."""
        sizes = {self.pixel_size, other.pixel_size} - {None}
        is_same_kind = self.tile == other.tile and bool(self.objects) == bool(other.objects)
        return is_same_kind and not (self.tile and len(sizes) > 1)

    def cut_as(self, other: "DataSettings") -> Self:
        """Return these settings with the tiles or the windows of others."""
        return self.but(
            tile=other.tile,
            window=other.window,
            empty_spread=other.empty_spread,
            most_nodata=other.most_nodata,
            most_glass=other.most_glass,
            pixel_size=other.pixel_size or 0,
        )

    def read_as(self, reading: Reading) -> Self:
        """Return these settings with the reading of a trained encoder. Nothing is left to be measured."""
        return self.but(**{**dict(reading), "channels": reading.count, "range": reading.range or "image"})


class _Fitted(DataSettings):
    fit: Fit
    """That of the encoder. It is no setting of the data, so that the two cannot disagree."""


def fit_of(settings: DataSettings) -> Fit:
    """Return how images are made square when they are loaded, see `DataSettings.fitted`."""
    return settings.fit if isinstance(settings, _Fitted) else "crop"
