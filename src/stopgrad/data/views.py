"""Views of an image: chains of augmentations for training, and a plain view for evaluation.

Legend: B images, V views, C channels, H W image, S view size.
"""

import math
from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import Literal, Self

import torch
from pydantic import Field, model_validator
from torch import Tensor

from stopgrad._utils.frozen import Frozen
from stopgrad._utils.resize import PLAIN, Resize, resize_square
from stopgrad.data.augment import (
    Affine,
    AnyOp,
    BoxBlur,
    Brightness,
    ColorJitter,
    Cutout,
    Draws,
    GaussianBlur,
    GaussianNoise,
    Grayscale,
    LogContrast,
    Op,
    Params,
    QuarterTurns,
    RandomMiddleCrop,
    RandomResizedCrop,
    Solarize,
)
from stopgrad.data.parts import ArrayPart
from stopgrad.errors import UsageError, unknown

_Interpolation = Literal["bilinear", "bicubic"]

_CACHED_VALUES = 1 << 20
"""Number of values that a CPU processes at a time: four megabytes, which fit into its cache."""


class Views(Frozen):
    """How the views (augmented versions) of a training image are made. There are at least two.

    Views after the second use the same operations as the second, with different random numbers. Without a
    random resized crop, images are resized to ``size`` as in :func:`evaluation_view`.
    """

    first: tuple[AnyOp, ...]
    """Augmentations of the first view, in order."""
    second: tuple[AnyOp, ...]
    """Augmentations of the second view, in order."""
    size: int = Field(gt=0)
    """Width and height of the views in pixels."""

    @model_validator(mode="after")
    def _check_crops(self) -> Self:
        for name in ("first", "second"):
            for place, op in enumerate(getattr(self, name)):
                if isinstance(op, RandomResizedCrop):
                    if place:
                        raise ValueError(
                            f"{name}.{place}: random_resized_crop must be the first operation of a view"
                        )
                    if op.size != self.size:
                        raise ValueError(
                            f"{name}.0.size: {op.size} must equal views.size, which is {self.size}"
                        )
        return self

    def __call__(self, images: Tensor, index: Tensor, *, seed: int, epoch: int) -> tuple[Tensor, Tensor]:
        """Return two views, float32 (B, C, S, S) in [0, 1], of uint8 images (B, C, H, W), on their device.

        ``index`` is int64 (B,), the number of each image in its dataset, best kept on the CPU. The same
        ``seed``, ``epoch`` and ``index`` give the same views, whatever else is in the batch.

        Raises:
            UsageError: if ``images`` are not uint8 (B, C, H, W), or ``index`` is not (B,).
        """
        first, second = (self.view(view, images, index, seed=seed, epoch=epoch) for view in (0, 1))
        return first, second

    def view(self, view: int, images: Tensor, index: Tensor, *, seed: int, epoch: int) -> Tensor:
        """Return one view. ``view`` counts from 0; ``__call__`` returns views 0 and 1.

        Raises:
            UsageError: as for ``__call__``.
        """
        _check(images, index, 4)
        return self._chain(view, images, index, seed, epoch, cropped=False)

    def of_part(
        self,
        part: ArrayPart,
        rows: Tensor,
        which: Sequence[int],
        *,
        seed: int,
        epoch: int,
        device: torch.device,
    ) -> list[Tensor]:
        """Return the views ``which`` of some images in memory, made on the device."""
        images = part.images[rows].to(device)
        return [self.view(view, images, rows, seed=seed, epoch=epoch) for view in which]

    def crops(self, index: int, *, seed: int, epoch: int, count: int = 2) -> "Crops":
        """Return the crops of the first ``count`` views of one image of any size.

        The worker process that decodes the image calls this. :meth:`finish` does the rest in batches.
        """
        return Crops([self._ops(view) for view in range(count)], [self.size] * count, index, seed, epoch)

    def first_crops(self, images: Sequence[Tensor], index: Tensor, *, seed: int, epoch: int) -> Tensor:
        """Cut the first of the :meth:`crops` out of B decoded images: uint8 (B, 1, C, S, S)."""
        crop, sizes = _crop_of(self.first), {image.shape[1:] for image in images}
        if crop is None or len(sizes) > 1:
            pairs = zip(index.tolist(), images, strict=True)
            return torch.stack([self.crops(i, seed=seed, epoch=epoch, count=1).cut(one) for i, one in pairs])
        draws = Draws(seed, epoch, index, 0).within(_names(self.first)[0])
        return crop.crop_each(images, crop.sample(draws, *sizes.pop())).contiguous()[:, None]

    def finish(self, crops: Tensor, index: Tensor, *, seed: int, epoch: int) -> tuple[Tensor, ...]:
        """Turn ``crops``, uint8 (B, V, C, S, S), into V views, float32 (B, C, S, S), by the other operations.

        Raises:
            UsageError: if ``crops`` are not uint8 (B, V, C, S, S), or ``index`` is not (B,).
        """
        _check(crops, index, 5)
        each = enumerate(crops.unbind(dim=1))
        return tuple(self.finish_one(view, own, index, seed=seed, epoch=epoch) for view, own in each)

    def finish_one(self, view: int, crops: Tensor, index: Tensor, *, seed: int, epoch: int) -> Tensor:
        """Do `finish` for the crops (B, C, S, S) of one view."""
        return self._chain(view, crops, index, seed, epoch, cropped=True)

    def for_bands(self) -> Self:
        """Return these views without greyscale, hue, saturation and solarisation, which distort spectra."""

        def kept(ops: tuple[Op, ...]) -> tuple[Op, ...]:
            own = (op for op in ops if not isinstance(op, Grayscale | Solarize))
            return tuple(op.but(saturation=0, hue=0) if isinstance(op, ColorJitter) else op for op in own)

        return self.but(first=kept(self.first), second=kept(self.second))

    def for_middles(self) -> Self:
        """Return these views for images of which only the middle is left, so that no rim is cut off twice."""

        def whole(op: Op) -> Op:
            is_middle = isinstance(op, RandomMiddleCrop)
            return RandomResizedCrop(**op.model_dump(exclude={"op"})) if is_middle else op

        return self.but(first=tuple(map(whole, self.first)), second=tuple(map(whole, self.second)))

    def at_size(self, size: int) -> Self:
        """Return these views with the same crops, but resized to ``size`` pixels."""

        def resized(ops: tuple[Op, ...]) -> tuple[Op, ...]:
            return tuple(op.but(size=size) if isinstance(op, RandomResizedCrop) else op for op in ops)

        return self.but(first=resized(self.first), second=resized(self.second), size=size)

    def _ops(self, view: int) -> tuple[Op, ...]:
        return self.second if view else self.first

    def _chain(
        self, view: int, images: Tensor, index: Tensor, seed: int, epoch: int, *, cropped: bool
    ) -> Tensor:
        ops = self._ops(view)
        named = list(zip(_names(ops), ops, strict=True))
        if _crop_of(ops) is None:
            images = resize_square(images, self.size)
        elif cropped:
            named = named[1:]
        draws = Draws(seed, epoch, index, view)
        height, width = images.shape[-2:]
        steps: list[tuple[Op, Params]] = []
        for name, op in named:
            steps.append((op, op.sample(draws.within(name), height, width)))
            height, width = (self.size, self.size)
        batch, channels = images.shape[:2]
        out = torch.empty(batch, channels, self.size, self.size, device=images.device)
        for part in _parts(images, out):
            values = images[part].to(torch.float32).mul_(1 / 255)
            for op, params in steps:
                values = op.apply(values, {name: value[part] for name, value in params.items()})
            out[part] = values
        return out


class Crops:
    """The crops of all views of one image. Their positions are known before the image is decoded.

    Call :meth:`shrink` to learn how small the image may be decoded, then :meth:`cut`.
    """

    def __init__(
        self, ops: Sequence[tuple[Op, ...]], sizes: Sequence[int], index: int, seed: int, epoch: int
    ) -> None:
        self._ops, self._sizes = ops, sizes
        self._index, self._seed, self._epoch = torch.tensor([index]), seed, epoch
        self._full: tuple[int, int] | None = None
        self._drawn: list[tuple[RandomResizedCrop, Params] | None] = []

    def shrink(self, height: int, width: int) -> int:
        """Return by which factor an image (H, W) may be shrunk: 8, 4, 2 or 1.

        It is the largest that leaves all sides of all crops at least as long as those of the views.
        """
        self._draw(height, width)
        ratios = [min(own[1]["box"][0, 2:].tolist()) // own[0].size for own in self._drawn if own]
        if None not in self._drawn:  # views without a crop need the full image
            self._factor = next(k for k in (8, 4, 2, 1) if k == 1 or min(ratios) >= k)
        return self._factor

    def cut(self, image: Tensor) -> Tensor:
        """Cut out the crops, uint8 (V, C, S, S), from an image (C, H, W), full size or shrunk."""
        return torch.stack(self.pieces(image))

    def pieces(self, image: Tensor) -> list[Tensor]:
        """Return what `cut` stacks: uint8 (C, S, S) for each view."""
        if self._full is None:
            self._draw(*image.shape[-2:])
        return [self._piece(image, *own) for own in zip(self._drawn, self._sizes, strict=True)]

    def _draw(self, height: int, width: int) -> None:
        self._full, self._drawn, self._factor = (height, width), [], 1
        for view, ops in enumerate(self._ops):
            crop = _crop_of(ops)
            draws = Draws(self._seed, self._epoch, self._index, view)
            self._drawn.append(
                None if crop is None else (crop, crop.sample(draws.within(_names(ops)[0]), height, width))
            )

    def _piece(self, image: Tensor, drawn: tuple[RandomResizedCrop, Params] | None, size: int) -> Tensor:
        if drawn is None:
            return resize_square(image[None], size)[0]
        crop, params = drawn
        if image.shape[-2:] != self._full:
            params = {**params, "box": _divided(params["box"], self._factor)}
        return crop.crop(image, params)


def _divided(box: Tensor, factor: int) -> Tensor:
    # scale the box to an image that was shrunk by ``factor``, and round its edges to whole pixels
    top, left, height, width = box[0].tolist()
    y0, x0, y1, x1 = (round(edge / factor) for edge in (top, left, top + height, left + width))
    return torch.tensor([[y0, x0, y1 - y0, x1 - x0]])


def _parts(images: Tensor, out: Tensor) -> list[slice]:
    # a CPU processes as many images at a time as fit into its cache, an accelerator all at once
    batch = len(out)
    _keep_freed_memory()
    values = max(images.numel(), out.numel())
    parts = -(-values // _CACHED_VALUES) if out.device.type == "cpu" else 1
    many = -(-batch // max(1, parts)) or 1
    return [slice(start, start + many) for start in range(0, batch, many)]


@cache
def _keep_freed_memory() -> None:
    # glibc returns large freed blocks to the system. The page faults of the next tensor then take a fifth of
    # the time here. Once a large block has been freed, glibc keeps such memory. This block is never written
    # to, so it costs nothing.
    torch.empty(31 << 18)


def _crop_of(ops: tuple[Op, ...]) -> RandomResizedCrop | None:
    return ops[0] if ops and isinstance(ops[0], RandomResizedCrop) else None


def _names(ops: tuple[Op, ...]) -> list[str]:
    # random numbers belong to the n-th op of a kind: removing an op of another kind does not change them
    kinds = [op.op for op in ops]
    return [f"{kind}{kinds[:place].count(kind)}" for place, kind in enumerate(kinds)]


def _check(images: Tensor, index: Tensor, dims: int) -> None:
    shape = "(B, C, H, W)" if dims == 4 else "(B, V, C, S, S)"
    if images.dtype != torch.uint8 or images.ndim != dims:
        raise UsageError(f"views: images must be uint8 {shape}, got {images.dtype} {tuple(images.shape)}")
    if index.shape != images.shape[:1]:
        raise UsageError(
            f"views: index needs one number per image, got {tuple(index.shape)} for {len(images)} images"
        )


def evaluation_view(images: Tensor, size: int, resize: Resize = PLAIN) -> Tensor:
    """Prepare images for evaluation: resize the shorter side and crop the centre, see `resize_square`.

    uint8 (B, C, H, W) of any size -> float32 (B, C, size, size) in [0, 1].

    Raises:
        UsageError: if ``images`` are not uint8 (B, C, H, W).
    """
    if images.dtype != torch.uint8 or images.ndim != 4:
        raise UsageError(
            f"evaluation_view: images must be uint8 (B, C, H, W), got {images.dtype} {tuple(images.shape)}"
        )
    return scaled(resize_square(images, size, resize))


def scaled(pixels: Tensor) -> Tensor:
    """Convert values from 0 to 255 to float32 in [0, 1]."""
    return pixels.to(torch.float32, copy=True).mul_(1 / 255)


def _digits(size: int) -> Views:
    ops = (
        Affine(rotation=0.35, zoom=(0.8, 1.25), shift=0.075, shear=0.15),
        BoxBlur(p=0.5),
        LogContrast(strength=0.4),
        Brightness(strength=0.3),
        GaussianNoise(sigma=(0.0, 0.08)),
        Cutout(side=4, p=0.3),
    )
    return Views(first=ops, second=ops, size=size)


def _mild(
    size: int,
    smallest: float = 0.5,
    flip: float = 0.5,
    more: tuple[AnyOp, ...] = (),
    crop: type[RandomResizedCrop] = RandomResizedCrop,
) -> Views:
    ops = (
        crop(size=size, scale=(smallest, 1.0), flip=flip),
        ColorJitter(brightness=0.2, contrast=0.2, saturation=0.2, hue=0.05, p=0.8),
        *more,
    )
    return Views(first=ops, second=ops, size=size)


def _moderate(size: int) -> Views:
    ops = (
        RandomResizedCrop(size=size, scale=(0.4, 1.0), flip=0.5),
        ColorJitter(brightness=0.4, contrast=0.4, saturation=0.4, hue=0.1, p=0.8),
        Grayscale(p=0.1),
    )
    return Views(first=ops, second=ops, size=size)


def _reduced(size: int) -> Views:
    return _moderate(round(0.75 * size))


def _simclr(
    size: int,
    strength: float = 0.5,
    blur: float = 0.5,
    smallest: float = 0.2,
    interpolation: _Interpolation = "bilinear",
) -> Views:
    colour = 0.8 * strength
    ops: tuple[AnyOp, ...] = (
        RandomResizedCrop(size=size, scale=(smallest, 1.0), flip=0.5, interpolation=interpolation),
        ColorJitter(brightness=colour, contrast=colour, saturation=colour, hue=0.2 * strength, p=0.8),
        Grayscale(p=0.2),
    )
    ops = (*ops, GaussianBlur(kernel=_tenth(size), p=blur)) if blur else ops
    return Views(first=ops, second=ops, size=size)


def _byol(size: int, blurred: bool = True, interpolation: _Interpolation = "bilinear") -> Views:
    def ops(blur: float, solarize: float) -> tuple[AnyOp, ...]:
        chain: tuple[AnyOp, ...] = (
            RandomResizedCrop(size=size, scale=(0.08, 1.0), flip=0.5, interpolation=interpolation),
            ColorJitter(brightness=0.4, contrast=0.4, saturation=0.2, hue=0.1, p=0.8),
            Grayscale(p=0.2),
        )
        if blurred:
            chain = (*chain, GaussianBlur(kernel=_tenth(size), p=blur))
        return (*chain, Solarize(p=solarize)) if solarize else chain

    return Views(first=ops(1.0, 0.0), second=ops(0.1, 0.2), size=size)


def _tenth(size: int) -> int:
    # the odd number nearest to a tenth of the side, at least 3: 9 at 96, 23 at 224
    return max(3, 2 * round((size / 10 - 1) / 2) + 1)


_ANY_TURN = (QuarterTurns(), Affine(rotation=math.pi / 4, p=0.5))
_PRESETS: dict[str, tuple[Callable[[int], Views], int]] = {
    "digits": (_digits, 16),
    "mild": (_mild, 32),
    "mild-unflipped": (partial(_mild, smallest=0.7, flip=0.0), 32),
    "mild-turned": (partial(_mild, smallest=0.6, more=(QuarterTurns(),)), 32),
    "middle": (partial(_mild, smallest=0.4, crop=RandomMiddleCrop), 32),
    "middle-unflipped": (partial(_mild, smallest=0.7, flip=0.0, crop=RandomMiddleCrop), 32),
    "middle-turned": (partial(_mild, smallest=0.4, more=_ANY_TURN, crop=RandomMiddleCrop), 32),
    "moderate": (_moderate, 32),
    "reduced": (_reduced, 32),
    "simclr-32": (partial(_simclr, blur=0.0), 32),
    "simclr-96": (_simclr, 96),
    "simclr-96-strong": (partial(_simclr, strength=1.0), 96),
    "byol-224": (_byol, 224),
    "directpred-32": (partial(_simclr, blur=0.0, smallest=0.08), 32),
    "directpred-96": (partial(_simclr, strength=1.0, blur=1.0, smallest=0.08), 96),
    "isoloss-32": (partial(_simclr, blur=0.0, smallest=0.08, interpolation="bicubic"), 32),
    "isoloss-96": (partial(_simclr, strength=1.0, smallest=0.08, interpolation="bicubic"), 96),
    "raft-96": (partial(_simclr, strength=1.0, smallest=0.08), 96),
    "zhang2022-32": (partial(_simclr, blur=0.0, interpolation="bicubic"), 32),
    "dino-224": (partial(_byol, interpolation="bicubic"), 224),
    "ijepa-224": (partial(_mild, flip=0.0), 224),
    "solo-learn-32": (partial(_byol, blurred=False, interpolation="bicubic"), 32),
    "solo-learn-96": (partial(_byol, interpolation="bicubic"), 96),
}


def preset(name: str, size: int | None = None) -> Views:
    """Return the views called ``name``, at their default size or at ``size`` pixels.

    - ``digits`` (16 pixels), for the bundled digits: small affine maps, blur, changes of contrast and
      brightness, noise and erasing.
    - ``mild``, for learning from a teacher: crop of at least half the image, flip, weak colour jitter.
    - ``mild-unflipped``, for signs and writing: the same without the flip, and crops of at least 70 %.
    - ``mild-turned``, for cells and aerial images: ``mild`` with quarter turns, and crops of at least 60 %.
    - ``middle``, for one object on a background: ``mild`` with crops of at least 40 % of the middle, which
      is a square with 70 % of the shorter side.
    - ``middle-turned``: the same with turns by any angle. ``middle-unflipped``: like ``mild-unflipped``.
    - ``moderate``, for photographs: crop of at least 40 %, flip, colour jitter at half strength, greyscale.
    - ``reduced``: the same, but the views have three quarters of ``size``. They are faster, and show objects
      about as large as whole images of ``size`` pixels do. The encoder must take images of both sizes.
    - ``simclr-32``: crop of at least a fifth, flip, colour jitter at half strength, greyscale. From Chen et
      al. 2020 (SimCLR), appendix B.9, with the crops of Chen and He 2021 (SimSiam), section 4.
    - ``simclr-96``: the same with blur.
    - ``simclr-96-strong``: the same with colour jitter at full strength.
    - ``byol-224``: the two different views of Grill et al. 2020 (BYOL), table 6.
    - ``directpred-32``, ``directpred-96``, ``isoloss-32``, ``isoloss-96``, ``raft-96``, ``zhang2022-32``,
      ``solo-learn-32``, ``solo-learn-96``, ``dino-224``, ``ijepa-224``: those of the papers' recipes, see
      docs/reference/recipes.md.

    Raises:
        UsageError: for an unknown name.
    """
    if name not in _PRESETS:
        raise unknown("views", name, list(_PRESETS))
    build, own = _PRESETS[name]
    return build(own if size is None else size)
