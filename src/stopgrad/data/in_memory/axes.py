"""The order of the axes of arrays. It is only concluded where no other order makes sense.

Letters: N images, H height, W width, C channels, Z slices.
"""

from collections.abc import Iterable, Sequence

from stopgrad.errors import UsageError

FEW = 4
"""An axis up to this length holds channels, if height and width are longer."""


def checked(axes: str) -> str:
    """Return axes in capitals and with an N, by default in front; `UsageError` for wrong letters."""
    letters = str(axes).upper()
    if not set("HW") <= set(letters) <= set("NHWCZ") or len(set(letters)) < len(letters):
        raise UsageError(
            f"axes={axes!r}: give each axis one letter of N (images), H, W, C (channels) and Z (slices), "
            "as in 'NHWC'"
        )
    return letters if "N" in letters else f"N{letters}"


def check_stack(shape: Sequence[int], axes: str | None) -> None:
    """Raise `UsageError` if an array does not fit its axes, or may be something else than several images."""
    shape = tuple(shape)
    if axes is not None:
        if len(axes) != len(shape):
            raise UsageError(f"images: the axes {axes} do not fit an array of shape {shape}")
    elif len(shape) < 3:
        raise UsageError(f"images: expected a shape such as (N, H, W), got {shape}; put one image in a list")
    elif len(shape) == 3 and (shape[0] == 3 or shape[2] <= FEW):
        raise UsageError(
            f"images: the shape {shape} may be one image or {shape[0]} grey ones; put one image in a list, "
            "or write sg.Images(images, axes='NHW')"
        )


def evident(shape: Sequence[int]) -> str | None:
    """Return the axes of one image, or None if its shape leaves them open.

    >>> [evident(shape) for shape in [(32, 48), (32, 48, 3), (1, 32, 48), (13, 64, 64), (3, 32, 3)]]
    ['HW', 'HWC', 'CHW', None, None]
    """
    if len(shape) == 2:
        return "HW"
    short = [axis for axis, length in enumerate(shape) if length <= FEW]
    if len(shape) != 3 or short not in ([0], [2]):
        return None
    return "CHW" if short == [0] else "HWC"


def common(shapes: Iterable[Sequence[int]]) -> str | None:
    """Return the place of the channels, if all images that show it agree."""
    orders = {evident(shape) for shape in shapes} - {None, "HW"}
    return orders.pop() if len(orders) == 1 else None


def of_image(shape: Sequence[int], given: str | None, usual: str | None) -> str:
    """Return the axes of one image; `ValueError` asks for them. ``usual`` is `common` to the first images."""
    if given is not None:
        axes = given.replace("N", "")
        if len(axes) != len(shape):
            raise ValueError(f"the axes {axes} do not fit its shape {tuple(shape)}")
        return axes
    if len(shape) < 2:
        raise ValueError(f"an array of shape {tuple(shape)} is no image")
    if found := evident(shape):
        return found
    if usual and len(shape) == 3 and shape[usual.index("C")] <= FEW:  # a tiny crop among larger ones
        return usual
    raise ValueError(
        f"its shape {tuple(shape)} does not show the order of the axes; name it, as in "
        "sg.Images(images, axes='NCHW') or axes='NHWC'"
    )
