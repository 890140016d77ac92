"""Settings that decide which pixels a file gives. A run stores them, and reads all later images with them."""

from collections.abc import Iterator, Mapping
from typing import Annotated, Any, Literal, Self

import numpy as np
from pydantic import Field, field_validator, model_validator

from stopgrad._utils.frozen import Frozen
from stopgrad.data.decoding.channel_names import channel_paths

MOST_BANDS = 512
Spans = tuple[tuple[float, float], ...]
"""The values that become black and white: one pair for all bands, or one for each."""
Range = Spans | dict[str, Spans] | Literal["image"]
Stack = Literal["auto", "bands", "middle", "first", "max", "mean"]
TYPES = (
    "uint8", "uint16", "uint32", "uint64", "int8", "int16", "int32", "int64", "float16", "float32", "float64",
)  # fmt: skip
"""The number types of images. All but the first need a range."""


class Reading(Frozen):
    """How the values in a file become pixels from 0 to 255."""

    channels: int | None = Field(default=None, ge=1, le=MOST_BANDS)
    """Number of channels of the encoder: 1 for grey images, 3 for colour images. null uses what the data set
    has: 3 for grey and colour files, otherwise one for each band."""
    bands: tuple[Annotated[int, Field(ge=1)], ...] | None = Field(None, min_length=1, max_length=MOST_BANDS)
    """The bands to use, in this order and counted from 1, such as [4, 3, 2]. null uses all."""
    range: Range | None = None
    """The values of 16-bit, signed and float images that become black and white: [0, 4095], or one such pair
    for each band in use. null measures them on the data set. image gives each image a range of its own.
    Unsigned 8-bit images are never scaled."""
    nodata: float | None = None
    """A value that marks missing pixels, besides NaN and the value that a file declares. Such pixels become
    black and do not count for data.range."""
    stack: Stack = "auto"
    """What to use of a file with several slices, frames or pages: the middle or the first one, their max or
    mean, or all as bands. auto uses the middle one, or bands if the files have equally many grey pages and do
    not say what these are."""
    decoder: Literal[1, 2] = 2
    """1 reads files as versions before 0.3 did: all by Pillow, with 16 bits divided by 257. Their runs keep
    this value."""
    channel_files: tuple[Annotated[str, Field(pattern=r"^[^/\\]+$")], ...] | None = Field(
        None, min_length=2, max_length=MOST_BANDS
    )
    """Folders with one file for each channel: what tells these apart in the names of the files or of their
    folders, such as [DAPI, GFP]. They become the bands of one image, which is named after the first."""
    bands_are_slices: bool = False
    """Take the bands of a file for slices, to which data.stack applies. This is set by itself if data.stack
    is given for arrays of shape (height, width, slices)."""

    def __repr_args__(self) -> Iterator[tuple[str | None, Any]]:
        # saved vectors are found by this text, which release 0.3 wrote without these fields
        later = ("channel_files", "bands_are_slices")
        return ((name, value) for name, value in super().__repr_args__() if value or name not in later)

    @field_validator("channel_files", mode="before")
    @classmethod
    def _split_names(cls, given: Any) -> Any:
        names = given.split(",") if isinstance(given, str) else given
        if not isinstance(names, list | tuple):
            return names
        names = [str(name).strip() for name in names]
        if len(set(names)) < len(names):
            raise ValueError("names a channel twice")
        return names

    @field_validator("bands", mode="before")
    @classmethod
    def _split_bands(cls, given: Any) -> Any:
        return given.split(",") if isinstance(given, str) else [given] if isinstance(given, int) else given

    @field_validator("range", mode="before")
    @classmethod
    def _paired(cls, given: Any) -> Any:
        if given is None or (isinstance(given, str) and given == "image"):
            return given
        if not isinstance(given, Mapping):
            return _spans(given)
        if not given or not set(given) <= set(TYPES[1:]):
            raise ValueError(f"write [LOW, HIGH], or such a range for some of {', '.join(TYPES[1:])}")
        return {name: _spans(own) for name, own in given.items()}

    @model_validator(mode="after")
    def _consistent(self) -> Self:
        if self.bands and self.count not in (1, len(self.bands)) and (self.count, len(self.bands)) != (3, 1):
            raise ValueError(f"{len(self.bands)} bands do not give {self.count} channels; remove channels")
        newer = self.bands or self.range not in (None, "image") or self.nodata is not None
        newer = newer or bool(self.channel_files) or self.bands_are_slices
        if self.pillow_only and (newer or self.stack != "auto" or self.count not in (1, 3)):
            raise ValueError("decoder 1 reads only grey and colour at a fixed scale; set data.decoder=2")
        return self

    @property
    def pillow_only(self) -> bool:
        """Whether Pillow reads all files, at a fixed scale and one by one; see ``decoder``."""
        return self.decoder == 1

    @property
    def count(self) -> int:
        """The number of channels of the pixels."""
        return self.channels or len(self.bands or self.channel_files or "RGB")

    @property
    def spectral(self) -> bool:
        """Whether the channels may be something else than grey, or red, green and blue."""
        if self.channel_files and ",".join(self.channel_files).lower() not in ("red,green,blue", "r,g,b"):
            return True
        return self.count not in (1, 3) or self.bands not in (None, (1, 2, 3))

    def files_of(self, path: str, root: str = "") -> list[str]:
        """Return the files that the image ``path`` is read from. Relative paths begin at ``root``."""
        return (channel_paths(path, self.channel_files, root) if self.channel_files else None) or [path]

    def spans_of(self, dtype: str) -> Spans | None:
        """Return the range for images of a number type; None if each has its own."""
        if isinstance(self.range, dict):
            return self.range.get(dtype)
        return None if self.range == "image" else self.range

    def chosen(self, bands: int) -> list[int]:
        """Return which of an image's bands are used, counted from 0; `ValueError` if it has too few."""
        last = max(self.bands) if self.bands else self.count
        if bands == 1 and last <= 3 and (self.bands or last != 2):  # grey is red, green and blue at once
            return [0]
        if bands == 2 and last == 3 and not self.bands:
            return [0, 1, 1]
        if bands < last:
            raise ValueError(f"has {bands} of the {last} bands that are needed; data.bands chooses others")
        if self.bands:
            return [band - 1 for band in self.bands]
        return list(range(bands if self.count == 1 else self.count))


def _spans(given: Any) -> Spans:
    advice = "write [LOW, HIGH] with LOW below HIGH, one such pair for each band, or image"
    try:
        pairs = np.array(given.split(",") if isinstance(given, str) else given, dtype=float, ndmin=2)
    except (TypeError, ValueError, OverflowError):
        raise ValueError(advice) from None
    if pairs.shape[1:] != (2,) or not (np.isfinite(pairs).all() and (pairs[:, 0] < pairs[:, 1]).all()):
        raise ValueError(advice)
    return tuple((low, high) for low, high in pairs.tolist())
