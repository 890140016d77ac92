"""Mild changes of light, colour, sharpness and scale, as functions of a Pillow image."""

from collections.abc import Callable
from functools import partial

import numpy as np
from PIL import Image, ImageEnhance, ImageFilter


def _lit(image: Image.Image, gains: tuple[float, ...] = (1.0,), gamma: float = 1.0) -> Image.Image:
    values = (np.asarray(image) / 255) ** gamma * gains
    return Image.fromarray((255 * values.clip(0, 1)).round().astype(np.uint8))


def _zoomed(image: Image.Image) -> Image.Image:
    width, height = image.size
    return image.resize(image.size, box=(0.1 * width, 0.1 * height, 0.9 * width, 0.9 * height))


CHANGES: dict[str, Callable[[Image.Image], Image.Image]] = {
    "cool": partial(_lit, gains=(0.88, 0.97, 1.1)),
    "warm": partial(_lit, gains=(1.1, 1.0, 0.88)),
    "green": partial(_lit, gains=(0.93, 1.07, 0.93)),
    "dark": partial(_lit, gains=(0.75,)),
    "gamma": partial(_lit, gamma=0.7),
    "pale": lambda image: ImageEnhance.Color(image).enhance(0.6),
    "blur": lambda image: image.filter(ImageFilter.GaussianBlur(min(image.size) / 150)),
    "zoom": _zoomed,
}
