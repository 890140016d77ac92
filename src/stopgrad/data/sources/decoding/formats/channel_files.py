"""An image with one file for each channel."""

from collections.abc import Sequence

import numpy as np

from stopgrad.data.sources.decoding.formats.raster import Form, Raster, Values, with_gaps

Shape = tuple[int, int, Form]
"""Height, width and form."""


def joined_shape(shapes: Sequence[Shape]) -> Shape:
    """Return the shape of the image that has these channels; `ValueError` if they do not fit together."""
    height, width, first = max(shapes)
    for own_height, own_width, form in shapes:
        factor = height // own_height  # satellites record some bands at a half or a sixth of the size
        if (own_height * factor, own_width * factor) != (height, width):
            raise ValueError("its data.channel_files differ in size")
        if (form.type, form.frames) != (first.type, first.frames):
            raise ValueError("its data.channel_files differ in number type or slices")
        if form.bands not in (1, 3):
            raise ValueError(f"one of its data.channel_files has {form.bands} bands")
    return height, width, Form(len(shapes), first.type, first.frames)


def joined(channels: Sequence[Raster]) -> Raster:
    """Return open files as the bands of one image. One that is tinted for display gives its brightness."""
    height, width, form = joined_shape([(one.height, one.width, one.form) for one in channels])
    marks = {one.nodata for one in channels}

    def band(channel: Raster, number: int) -> Values:
        values = channel.frame(number)[: channel.form.bands].max(0)
        values = values if len(marks) == 1 else with_gaps(values, channel.nodata)
        factor = height // channel.height
        return values if factor == 1 else values.repeat(factor, 0).repeat(factor, 1)

    def frame(number: int) -> Values:
        return np.stack([band(one, number) for one in channels])

    return Raster(height, width, form, frame, nodata=channels[0].nodata if len(marks) == 1 else None)
