"""Settings of the data set."""

from pathlib import Path
from typing import Annotated, Self

from pydantic import Field

from stopgrad.data.sources.reading import Reading


class DataSettings(Reading):
    """The images to train on, and how they are read."""

    name: str = "digits"
    """Path of a folder of images, or name of a data set: digits, folder, cifar10, cifar100, stl10,
    tiny-imagenet, hf:NAME (from Hugging Face), webdataset."""
    dir: Path | None = None
    """Path of the data set on disk: its folder, its official archive, or its WebDataset shards."""
    image_size: int | None = Field(default=None, ge=4, le=4096)
    """Resize images to this width and height in pixels when they are loaded, which is much faster. The
    shorter side is resized and the centre is cut out. null keeps every image as it is."""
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
    """Hugging Face and WebDataset: the column or file ending that holds the images. null finds it
    automatically."""
    label: str | None = None
    """Hugging Face and WebDataset: the column or file ending that holds the labels. null finds it
    automatically, if there is one."""
    split: str = "train"
    """Hugging Face: the split to train on."""
    subset: str | None = None
    """Hugging Face: name of the subset, if the data set has several."""
    streaming: bool = False
    """Hugging Face: download the images during training, instead of all of them before it."""
    workers: int | None = Field(default=None, ge=0)
    """Number of processes or threads that read images. 0 reads them in the main process, one after the
    other. null uses one per processor."""

    @property
    def reading(self) -> Reading:
        """The settings that decide which pixels a file gives."""
        return Reading(**{name: getattr(self, name) for name in Reading.model_fields})

    def read_as(self, reading: Reading) -> Self:
        """Return these settings with the reading of a trained encoder. Nothing is left to be measured."""
        return self.but(**{**dict(reading), "channels": reading.count, "range": reading.range or "image"})
