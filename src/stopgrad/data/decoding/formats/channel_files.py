"""An image with one file for each channel."""

from collections.abc import Sequence

import numpy as np

from stopgrad.data.decoding.formats.raster import Form, Raster, Values, type_of, with_gaps

Shape = tuple[int, int, Form]
"""Height, width and form."""


def joined_shape(shapes: Sequence[Shape]) -> Shape:
    """Return the shape of the image that has these channels; `ValueError` if they do not fit together."""
    height, width, first = max(shapes)
    for own_height, own_width, form in shapes:
        # Satellites record some bands with larger pixels, whose number is rounded.
        is_coarser = (
            height > 1.4 * own_height and abs(own_width - width * own_height / height) < 1 + width / height
        )
        if (own_height, own_width) != (height, width) and not is_coarser:
            raise ValueError("its data.channel_files differ in size")
        if form.frames != first.frames:
            raise ValueError("its data.channel_files differ in their number of slices")
        if form.bands not in (1, 3):
            raise ValueError(f"one of its data.channel_files has {form.bands} bands")
    shared_type = type_of(np.result_type(*(form.dtype for _, _, form in shapes)))
    return height, width, Form(len(shapes), shared_type, first.frames)


def nearest_pixels(wanted: range, length: int, stored: int) -> Values:
    """Return which of the ``stored`` pixels of a coarser band lie under some of a side's ``length`` pixels.

    >>> nearest_pixels(range(1, 6), 6, 2).tolist()
    [0, 0, 1, 1, 1]
    """
    return (2 * np.arange(wanted.start, wanted.stop, wanted.step) + 1) * stored // (2 * length)


def joined(channels: Sequence[Raster]) -> Raster:
    """Return open files as the bands of one image. One that is tinted for display gives its brightness."""
    height, width, form = joined_shape([(one.height, one.width, one.form) for one in channels])
    marks = {one.nodata for one in channels}

    def band(channel: Raster, number: int) -> Values:
        values = channel.frame(number)[: channel.form.bands].max(0)
        values = values if len(marks) == 1 else with_gaps(values, channel.nodata)
        if channel.height == height:
            return values
        down = nearest_pixels(range(height), height, channel.height)
        return values[np.ix_(down, nearest_pixels(range(width), width, channel.width))]

    def frame(number: int) -> Values:
        return np.stack([band(one, number) for one in channels])

    return Raster(height, width, form, frame, nodata=channels[0].nodata if len(marks) == 1 else None)
