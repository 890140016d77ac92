"""Recognise pixels that have passed torchvision's ``Normalize``, so that it can be undone."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np

from stopgrad.data.decoding.formats.raster import Values

ADVICE = (
    "the images seem to have passed Normalize, with a mean and a std that are not known here; leave it out "
    "of your transforms, because the encoder normalises its images itself"
)


class Normalisation(NamedTuple):
    """The arguments of ``Normalize``: a number for each channel, or one for all."""

    mean: tuple[float, ...]
    std: tuple[float, ...]

    def undone(self, values: Values) -> Values:
        """Return the 8-bit pixels (C, H, W) from which some values came."""
        return np.asarray(np.rint(self._levels(values)).clip(0, 255), np.uint8)

    def explains(self, values: Values, exactly: bool = True) -> bool:
        """Whether values (C, H, W) came from 8-bit pixels: ``exactly``, or from resized ones."""
        if values.dtype.kind != "f" or not {len(self.mean), len(self.std)} <= {1, len(values)}:
            return False
        levels = self._levels(values)
        if exactly:
            return bool(np.abs(levels - np.rint(levels).clip(0, 255)).max() < 0.01)
        return len(values) == 3 and bool(np.abs(levels - 127.5).max() < 160)  # bicubic resizing overshoots

    def _levels(self, values: Values) -> np.ndarray:
        mean, std = (np.reshape(one, (-1, 1, 1)) for one in self)
        return np.asarray((values * std + mean) * 255)


USUAL = (
    Normalisation((0.485, 0.456, 0.406), (0.229, 0.224, 0.225)),  # ImageNet
    Normalisation((0.5,), (0.5,)),
    Normalisation((0.48145466, 0.4578275, 0.40821073), (0.26862954, 0.26130258, 0.27577711)),  # CLIP
    Normalisation((0.4914, 0.4822, 0.4465), (0.2023, 0.1994, 0.2010)),  # CIFAR-10
    Normalisation((0.4914, 0.4822, 0.4465), (0.247, 0.243, 0.261)),
    Normalisation((0.1307,), (0.3081,)),  # MNIST
)


def normalisation_of(values: Values, stated: Sequence[Normalisation]) -> Normalisation | None:
    """Return what an image (C, H, W) has passed: one that its data set has ``stated``, or a usual one."""
    if found := next((one for one in (*stated, *USUAL) if one.explains(values)), None):
        return found
    return stated[0] if len(set(stated)) == 1 and stated[0].explains(values, exactly=False) else None


def stated_by(dataset: Any) -> list[Normalisation]:
    """Return the normalisations among the transforms of a data set, or of those that it wraps."""
    return _stated(_normalisers(dataset, 6))


def applied_by(call: Callable[[], object]) -> list[Normalisation]:
    """Return the modules named ``Normalize`` that a call runs, however deep inside the user's code."""
    from torch.nn.modules.module import register_module_forward_pre_hook

    found: list[Normalisation] = []
    with register_module_forward_pre_hook(lambda module, _: found.extend(_stated(_normalisers(module, 0)))):
        call()
    return found


def _stated(normalisers: Iterable[Any]) -> list[Normalisation]:
    return [Normalisation(_numbers(one.mean), _numbers(one.std)) for one in normalisers]


def _normalisers(holder: Any, depth: int) -> Iterator[Any]:
    if type(holder).__name__ == "Normalize" and hasattr(holder, "mean") and hasattr(holder, "std"):
        yield holder
    elif depth:
        attributes = getattr(holder, "__dict__", {})
        attributes = {**attributes, **attributes.get("_modules", {})}
        for name in ("dataset", "datasets", "transform", "transforms", *filter(str.isdecimal, attributes)):
            held = attributes.get(name)
            for one in held if isinstance(held, list | tuple) else [] if held is None else [held]:
                yield from _normalisers(one, depth - 1)


def _numbers(values: Any) -> tuple[float, ...]:
    return tuple(np.asarray(values, float).ravel().tolist())


def look_normalised(images: Sequence[Values]) -> bool:
    """Whether images (C, H, W) are floats around 0, with the few levels of 8 bits or with three colours."""
    if not images or any(one.dtype.kind != "f" or len(one) not in (1, 3) for one in images):
        return False
    low, high = min(one.min() for one in images), max(one.max() for one in images)
    have_8_bits = all(len(np.unique(one[0])) <= min(256, 0.9 * one[0].size) for one in images)
    return bool(-15 < low < 0 < high < 15) and (have_8_bits or (len(images[0]) == 3 and max(-low, high) < 3))
