"""What does not matter in a user's images (``--ignore``), as operations of the views."""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence

from stopgrad.data.augment import (
    Affine,
    AnyOp,
    ColorJitter,
    GaussianBlur,
    Grayscale,
    HorizontalFlip,
    QuarterTurns,
    RandomResizedCrop,
    Tint,
)
from stopgrad.data.augment.op import Sometimes
from stopgrad.data.views import Views
from stopgrad.errors import UsageError, unknown

NONE = "none"


def _operations(size: int) -> dict[str, tuple[AnyOp, ...]]:
    return {
        "rotation": (QuarterTurns(), Affine(rotation=math.pi / 4, p=0.25)),
        "flip": (HorizontalFlip(),),
        "colour": (ColorJitter(saturation=0.8, hue=0.5), Grayscale(p=0.3)),
        "tint": (Tint(strength=0.25, p=0.8),),
        "brightness": (ColorJitter(brightness=0.6, contrast=0.5),),
        "blur": (GaussianBlur(kernel=2 * max(1, size // 24) + 1, sigma=(size / 640, size / 56), p=0.5),),
        "scale": (Affine(zoom=(0.7, 1.6)),),
    }


def read_ignored(given: str | Iterable[str]) -> tuple[str, ...]:
    """Return the names in a list or in a text with commas, in a fixed order; `UsageError` for unknown ones.

    >>> read_ignored("Color, rotation"), read_ignored("none")
    (('rotation', 'colour'), ())
    """
    if isinstance(given, tuple) and not given:
        return ()
    known = list(_operations(1))
    words = given if isinstance(given, Iterable) and not isinstance(given, str) else str(given).split(",")
    names = {str(word).strip().lower().replace("color", "colour") for word in words} - {""}
    if wrong := sorted(names - {*known, NONE}):
        raise unknown("--ignore", wrong[0], [*known, NONE])
    if NONE in names and len(names) > 1:
        raise UsageError(f"--ignore: {NONE} cannot be combined with other names")
    return tuple(name for name in known if name in names)


def ignoring(views: Views, names: Iterable[str]) -> Views:
    """Return views that also differ in the named ways. Operations that they have are not added again."""
    more = [op for name in read_ignored(names) for op in _operations(views.size)[name]]
    return _with(views, more)


def partly_ignoring(views: Views, shares: Mapping[str, float]) -> Views:
    """Return views of which a share, from 0 to 1, also differs in each of the named ways."""
    more = [
        op.but(p=op.p * shares[name])
        for name in read_ignored(shares)
        for op in _operations(views.size)[name]
        if isinstance(op, Sometimes) and shares[name]
    ]
    return _with(views, more)


def named_in(views: Views) -> frozenset[str]:
    """Return the names that `ignoring` has added to views."""
    return frozenset(
        name for name, ops in _operations(views.size).items() if all(op in views.first for op in ops)
    )


def symmetries_in(views: Views) -> frozenset[str]:
    """Return whether views are mirrored or turned far, as "flip" and "rotation"."""
    return frozenset(filter(None, map(_symmetry, (*views.first, *views.second))))


def keeping(views: Views, symmetries: Collection[str]) -> Views:
    """Return the views without these symmetries."""

    def kept(ops: tuple[AnyOp, ...]) -> Iterable[AnyOp]:
        for op in ops:
            if _symmetry(op) not in symmetries:
                yield op
            elif isinstance(op, RandomResizedCrop):
                yield op.but(flip=0.0)

    return views.but(first=tuple(kept(views.first)), second=tuple(kept(views.second)))


def _symmetry(op: AnyOp) -> str | None:
    if isinstance(op, HorizontalFlip) or (isinstance(op, RandomResizedCrop) and op.flip):
        return "flip"
    is_turn = isinstance(op, QuarterTurns) or (isinstance(op, Affine) and op.rotation >= math.pi / 4)
    return "rotation" if is_turn else None


def _with(views: Views, more: Sequence[AnyOp]) -> Views:
    first, second = ((*ops, *(op for op in more if op not in ops)) for ops in (views.first, views.second))
    return views.but(first=first, second=second)
