"""Read one picture that a user hands to a trained encoder."""

import warnings
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
import torch
from torch import Tensor

from stopgrad.data.sources.decoding.decode import UnreadableImage, inspect_image, read_image, to_pixels
from stopgrad.data.sources.decoding.formats.arrays import from_array
from stopgrad.data.sources.decoding.formats.raster import Values, check_size
from stopgrad.data.sources.decoding.reading import Reading
from stopgrad.errors import UsageError

if TYPE_CHECKING:
    from PIL.Image import Image


def pixels_of(picture: "str | Path | Image | Values | Tensor", reading: Reading) -> Tensor:
    """Return uint8 (C, H, W); see `stopgrad.exports.Transform`. Warn if bands are left out unasked."""
    unread_tiff = getattr(picture, "format", None) == "TIFF" and getattr(picture, "tile", None)
    if unread_tiff and (reading.range or reading.spectral) and not getattr(picture, "is_animated", False):
        picture = getattr(picture, "filename", None) or picture  # Pillow would drop bits and bands
    name, form = picture if isinstance(picture, str | Path) else "transform", None
    try:
        if isinstance(picture, Tensor):
            return _checked(picture, reading.count)
        if isinstance(picture, str | Path):
            pixels = read_image(str(picture), reading)
            if str(picture).lower().endswith((".tif", ".tiff", ".npy")):
                form = inspect_image(str(picture), reading.decoder)[2]
        elif isinstance(picture, np.ndarray):
            raster = from_array(picture)
            pixels, form = raster.pixels(reading), raster.form
        else:
            check_size(picture.height, picture.width)
            pixels = to_pixels(picture, reading)
    except (UnreadableImage, ValueError) as error:
        raise UsageError(f"{name}: {error}") from error
    if form is not None and (lost := form.losses(reading).get("bands")):
        warnings.warn(f"transform: {lost}", stacklevel=3)
    return torch.from_numpy(pixels)


def _checked(pixels: Tensor, channels: int) -> Tensor:
    if pixels.dtype != torch.uint8 or pixels.ndim != 3 or len(pixels) != channels:
        raise ValueError(
            f"expected uint8 pixels of shape ({channels}, H, W), got {pixels.dtype} {tuple(pixels.shape)}; "
            "give the values of a file as a NumPy array"
        )
    check_size(*pixels.shape[1:])
    return pixels
