"""Augmentation of batches, on the device of the images. Each image gets its own random parameters."""

from typing import Annotated

from pydantic import Field

from stopgrad.data.augment.blur import BoxBlur, GaussianBlur
from stopgrad.data.augment.color import Brightness, ColorJitter, Grayscale, LogContrast, Solarize, Tint
from stopgrad.data.augment.damage import Cutout, Erase, GaussianNoise
from stopgrad.data.augment.draws import Draws
from stopgrad.data.augment.geometry import (
    Affine,
    HorizontalFlip,
    QuarterTurns,
    RandomMiddleCrop,
    RandomResizedCrop,
    Rotation,
)
from stopgrad.data.augment.op import Op, Params

AnyOp = Annotated[
    RandomResizedCrop
    | RandomMiddleCrop
    | HorizontalFlip
    | QuarterTurns
    | Rotation
    | Affine
    | ColorJitter
    | Grayscale
    | Solarize
    | Tint
    | LogContrast
    | Brightness
    | GaussianBlur
    | BoxBlur
    | GaussianNoise
    | Erase
    | Cutout,
    Field(discriminator="op"),
]
"""Any augmentation. In a configuration file, ``op`` selects which."""

__all__ = [
    "Affine",
    "AnyOp",
    "BoxBlur",
    "Brightness",
    "ColorJitter",
    "Cutout",
    "Draws",
    "Erase",
    "GaussianBlur",
    "GaussianNoise",
    "Grayscale",
    "HorizontalFlip",
    "LogContrast",
    "Op",
    "Params",
    "QuarterTurns",
    "RandomMiddleCrop",
    "RandomResizedCrop",
    "Rotation",
    "Solarize",
    "Tint",
]
