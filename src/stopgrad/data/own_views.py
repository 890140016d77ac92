"""A user's own views: any callable, such as a pipeline of torchvision, or a data set that yields them.

The callable gets one input at a time. Before each, the global generators of torch, NumPy and Python are
seeded from the seed, the epoch and the input's number. So views depend on neither workers nor resumes.

Legend: B inputs, V views, C channels, H W image, S view size.
"""

import warnings
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import cycle, islice
from typing import Any, ClassVar, Literal, Self

import numpy as np
import torch
from PIL import Image
from torch import Tensor
from torch.nn.functional import adaptive_avg_pool2d, interpolate

from stopgrad._utils.caller import generators_kept, seed_generators
from stopgrad._utils.own import Own, is_code
from stopgrad._utils.source_hash import source_hash
from stopgrad.data.in_memory.normalised import Normalisation, applied_by, stated_by
from stopgrad.data.in_memory.samples import as_sample
from stopgrad.data.in_memory.yielded import Yielded, is_input, is_picture
from stopgrad.data.parts import Part, SamplePart
from stopgrad.data.views import Views
from stopgrad.errors import UsageError

TRIED = 24
"""Number of calls that show what a callable takes and returns."""
Takes = Literal["picture", "RGB picture", "tensor", "sample", "array", "position"]
PICTURES: dict[int, tuple[Takes, ...]] = {1: ("picture", "RGB picture"), 3: ("picture",)}
"""The images of Pillow that code can get, by the number of channels."""


class OwnViews(Own):
    """Your own function from one input to a view, or to a list of views. Its options are settings."""

    role: ClassVar[str] = "views"
    positional: ClassVar[int] = 1
    is_copied: ClassVar[bool] = False

    @classmethod
    def of(cls, code: Callable[..., Any]) -> dict[str, Any]:
        """See `Own.of`. Of a data set, the class and the transforms count, and not what it holds."""
        if not isinstance(code, Yielded):
            return super().of(code)
        kind = type(code.dataset)
        return {
            "kind": "own",
            "code": kind.__name__,
            "sha256": source_hash(kind, *code.transforms),
            "passed": code,
        }


@dataclass(frozen=True)
class PerView:
    """One callable for each view."""

    transforms: tuple[Callable[[Any], Any], ...]

    @classmethod
    def of(cls, views: Any) -> Any:
        """Return one callable for a list of them, and any other views as they are."""
        is_list = isinstance(views, list | tuple) and views and all(map(is_code, views))
        return cls(tuple(views)) if is_list else views

    def repeated(self, counts: Sequence[int]) -> "PerView":
        """Return these callables, each so many times."""
        return PerView(tuple(make for make, n in zip(self.transforms, counts, strict=True) for _ in range(n)))

    def __call__(self, given: Any) -> list[Any]:
        """Return a view of each callable. They get copies, since one may change its input."""
        return [
            make(given.clone() if isinstance(given, Tensor) else given.copy()) for make in self.transforms
        ]


@dataclass(frozen=True, eq=False)
class CalledViews:
    """Makes views by calling the user's code.

    Attributes:
        takes: what the code gets. A tensor is float32 (C, H, W) in [0, 1].
        size: S, to which views of images are resized.
        per_call: how many views a call returns.
        sizes: their sides, if they differ. A training keeps these, and evaluations use ``size`` for all.
        repeated: how many views each of a `PerView` makes, if these are not one each.
        undone: the ``Normalize`` in the code, if any. It is undone, since the encoder normalises its images.
        repeats: whether the same seeds give the same views. If not, the code has a generator of its own.
    """

    settings: OwnViews
    code: Callable[..., Any]
    options: dict[str, Any]
    takes: Takes
    size: int = 0
    per_call: int = 1
    undone: Normalisation | None = None
    repeats: bool = True
    sizes: tuple[int, ...] = ()
    repeated: tuple[int, ...] = ()

    @classmethod
    def tried_on(cls, part: Part, settings: OwnViews, size: int) -> Self:
        """Find out what the code takes and returns. Views get ``size`` unless all are squares of one size.

        Raises:
            UsageError: if it fails, returns no views, or returns images that are not in [0, 1].
        """
        code = settings.made()
        views = cls(settings, code, settings.caller(code)[1], "sample", size)
        with generators_kept():
            views, calls = views._with_what_it_takes(part)
            again = views._calls(part, 4)
            applied = applied_by(lambda: views._calls(part, 1))
        repeats = all(map(torch.equal, (v for call in again for v in call), (v for c in calls for v in c)))
        views = replace(views, per_call=len(calls[0]), repeats=repeats)
        if not isinstance(part, SamplePart) and len(set(sizes := _sides_of(calls))) > 1:
            views = replace(views, sizes=sizes)
        elif any(one.shape != call[0].shape for call in calls for one in call):
            shapes = " and ".join(sorted({str(tuple(one.shape)) for call in calls for one in call})[:2])
            raise UsageError(
                f"views: {settings.code} gives {shapes}, but the views of an input must have one shape, or "
                "be square images whose sizes are the same in every call"
            )
        if isinstance(part, SamplePart):
            return views
        sides = {side for call in calls for side in call[0].shape[-2:]}
        views = replace(views, size=sides.pop() if len(sides) == 1 else size)
        stated = set(applied or stated_by(code.dataset if isinstance(code, Yielded) else code))
        views = replace(views, undone=stated.pop() if len(stated) == 1 else None)
        views.at_size(views.size or 16)._check_range([view for call in calls for view in call], part.channels)
        return views

    def at_size(self, size: int) -> Self:
        """Return these views, resized to ``size`` pixels."""
        return replace(self, size=size)

    def for_roles(self, counts: Sequence[int], are_alike: bool) -> Self:
        """Return these views for a method whose roles have ``counts`` views. All may be ``alike`` in pixels.

        Raises:
            UsageError: unless the code gives all views, has a callable for each role, or one serves for all.
        """
        if self.per_call == sum(counts) and (all(counts) or self.per_call != len(counts)):
            return self
        if isinstance(self.code, PerView) and self.per_call == len(counts):
            each = zip(self.sizes, counts, strict=False)
            sizes = tuple(size for size, count in each for _ in range(count))
            return replace(self, sizes=sizes, repeated=tuple(counts), per_call=sum(counts))
        if self.per_call == 1 and are_alike:
            return self
        raise UsageError(
            f"views: the method has {sum(counts)} views in {len(counts)} roles, but {self.settings.code} "
            f"gives {self.per_call}; return them all, give a list with a callable for each role, or "
            "change view_roles"
        )

    def sizes_of(self, count: int) -> list[int]:
        """Return the sides of the first ``count`` views of a training; nothing if all have ``size``."""
        return list(islice(cycle(self.sizes), count))

    def sized(self, part: Part, rows: Sequence[int], count: int, seed: int, epoch: int) -> list[Tensor]:
        """Return the first ``count`` views of some images, each (B, C, S, S) with its own side."""
        with generators_kept(), part.read_ahead(rows):
            each = [self._views(part, row, count, seed, epoch) for row in rows]
        sizes = enumerate(self.sizes_of(count))
        return [
            self.at_size(size).finished([own[view] for own in each], part.channels) for view, size in sizes
        ]

    def of_part(
        self,
        part: Part,
        rows: Tensor,
        which: Sequence[int],
        *,
        seed: int,
        epoch: int,
        device: torch.device | str,
    ) -> list[Tensor]:
        """Return the views ``which`` of some inputs: float32 (B, C, S, S) in [0, 1] each, or (B, *)."""
        made = self.stacked(part, rows.tolist(), max(which) + 1, seed, epoch)
        return [made[view].to(device) for view in which]

    def stacked(self, part: Part, rows: Sequence[int], count: int, seed: int, epoch: int) -> Tensor:
        """Return the first ``count`` views of some inputs, (V, B, ...) on the CPU."""
        with generators_kept(), part.read_ahead(rows):
            each = [self._views(part, row, count, seed, epoch) for row in rows]
        views = [own[view] for view in range(count) for own in each]
        if not isinstance(part, SamplePart):
            return self.finished(views, part.channels).unflatten(0, (count, -1))
        if len({view.shape for view in views}) > 1:
            raise UsageError(f"views: all must have one shape, but those of {self.settings.code} differ")
        return torch.stack(views).float().unflatten(0, (count, -1))

    def finished(self, views: Sequence[Tensor], channels: int) -> Tensor:
        """Turn B views (C, H, W), as the code gives them, into float32 (B, C, S, S) in [0, 1]."""
        if len({(view.shape, view.dtype) for view in views}) > 1:
            return torch.cat([self.finished([view], channels) for view in views])
        images = torch.stack(list(views))
        images = images / 255 if images.dtype == torch.uint8 else images.float()
        if images.ndim != 4 or (images.shape[1] != channels and {images.shape[1], channels} != {1, 3}):
            got = tuple(images.shape[1:])
            raise UsageError(f"views: {self.settings.code} must return images ({channels}, H, W), got {got}")
        if self.undone is not None and views[0].is_floating_point():
            mean, std = (torch.tensor(numbers)[:, None, None] for numbers in self.undone)
            images = images.mul_(std).add_(mean)
        if images.shape[2:] != (self.size, self.size):
            side, (height, width) = min(images.shape[2:]), images.shape[2:]
            middle = images.narrow(2, (height - side) // 2, side).narrow(3, (width - side) // 2, side)
            images = interpolate(middle, self.size, mode="bilinear", antialias=True)
        return (
            images.mean(1, keepdim=True)
            if images.shape[1] > channels
            else images.expand(-1, channels, -1, -1)
        )

    def _views(self, part: Part, row: int, count: int, seed: int, epoch: int) -> list[Tensor]:
        source = int(part.name(row)) if self.takes == "position" else part[row]
        seed_generators(seed, epoch, row)
        views: list[Tensor] = []
        while len(views) < count:
            views += [as_tensor(view, isinstance(part, SamplePart)) for view in self._call(source)]
        if not all(view.isfinite().all() for view in views if view.is_floating_point()):
            raise UsageError(
                f"views: {self.settings.code} gives NaN or infinite values for the input {part.name(row)}; "
                "does it divide by the spread of something constant?"
            )
        return views

    def _call(self, source: Any) -> list[Any]:
        if self.takes.endswith("picture"):
            picture = Image.fromarray(source.permute(1, 2, 0).squeeze(2).numpy())
            source = picture.convert("RGB") if self.takes == "RGB picture" else picture
        elif self.takes != "position":
            source = source / 255 if self.takes == "tensor" else source.clone()  # the code may change it
            source = source.numpy() if self.takes == "array" else source
        with self.settings.blamed(), torch.no_grad():
            code = (
                self.code.repeated(self.repeated)
                if self.repeated and isinstance(self.code, PerView)
                else self.code
            )
            made = code(source, **self.options)
        views = list(made) if isinstance(made, list | tuple) else [made]
        if not views or not all(map(is_input, views)):
            raise UsageError(
                f"views: {self.settings.code} must return a tensor, an array or a PIL image, or a list of "
                f"them, got {type(views[0] if views else made).__name__}"
            )
        return views

    def _calls(self, part: Part, count: int) -> list[list[Tensor]]:
        return [self._views(part, call % len(part), 1, 0, call) for call in range(count)]

    def _with_what_it_takes(self, part: Part) -> tuple[Self, list[list[Tensor]]]:
        """Give a PIL image to code that turns one into a tensor, and else a tensor if the code takes it."""
        forms: list[Takes] = ["position"] if isinstance(self.code, Yielded) else ["sample", "array"]
        if not isinstance(self.code, Yielded) and not isinstance(part, SamplePart):
            pictures = PICTURES.get(part.channels, ())
            converts = [takes for takes in pictures if replace(self, takes=takes)._converts(part)]
            forms = [*converts, "tensor", *pictures]
        errors: dict[Takes, UsageError] = {}
        for takes in dict.fromkeys(forms):
            try:
                return replace(self, takes=takes), replace(self, takes=takes)._calls(part, TRIED)
            except UsageError as error:
                errors[takes] = error
        raise next(iter(errors.values()))

    def _converts(self, part: Part) -> bool:
        try:
            with warnings.catch_warnings(action="ignore"):  # torchvision's, of what it cannot do to a picture
                return not is_picture(self._call(part[0])[0])
        except UsageError:
            return False

    def _check_range(self, views: Sequence[Tensor], channels: int) -> None:
        images = self.finished(views, channels)
        coarse = adaptive_avg_pool2d(images, 4)  # noise may leave the range
        if ((coarse - 0.5).abs() > 0.6).float().mean() > 0.1:
            raise UsageError(
                f"views: {self.settings.code} gives values from {images.min():.3g} to {images.max():.3g}, "
                "but images are in [0, 1]; leave out any normalisation, which the encoder does itself"
            )


def _sides_of(calls: Sequence[Sequence[Tensor]]) -> tuple[int, ...]:
    """Return the side of each view of a call; nothing unless all are squares, and the same in every call."""
    shapes = {tuple(tuple(view.shape[-2:]) for view in call) for call in calls}
    first = shapes.pop()
    return () if shapes or any(len(set(shape)) > 1 for shape in first) else tuple(shape[0] for shape in first)


def as_tensor(view: Any, is_sample: bool = False) -> Tensor:
    """Return a view as a tensor. Images of Pillow and NumPy, (H, W, C) or (H, W), become (C, H, W)."""
    if is_sample:
        return as_sample(view, "views")
    if isinstance(view, Tensor):
        values = view.detach().as_subclass(Tensor).cpu()
    else:
        values = torch.from_numpy(np.array(view))
        is_last = values.ndim == 3 and (is_picture(view) or values.shape[2] < values.shape[0])
        values = values.permute(2, 0, 1) if is_last else values
    values = values.squeeze(0) if values.ndim == 4 else values  # a batch of one, as from kornia
    return values[None] if values.ndim == 2 else values


class FirstViews:
    """A data set with one fixed view of each item, for one that cannot give its items unchanged.

    Args:
        yielded: the data set.
        as_images: whether the views become 8-bit images, or stay as they are.
    """

    def __init__(self, yielded: Yielded, as_images: bool) -> None:
        self._yielded, self._given, self._as_images = yielded, yielded.dataset, as_images
        with generators_kept():
            stated = set(applied_by(lambda: self._given[0]) or stated_by(self._given))
        self._undone = stated.pop() if len(stated) == 1 else None
        self.classes = getattr(self._given, "classes", None)

    def __len__(self) -> int:
        return len(self._given)

    def __getitem__(self, position: int) -> tuple[Any, Any]:
        with generators_kept():
            seed_generators(position)
            views, label = self._yielded.item(position)
        if not views:
            raise UsageError(f"data: item {position} has no views")
        view = as_tensor(views[0], is_sample=not self._as_images)
        if not self._as_images or view.dtype == torch.uint8:
            return view, label
        values = view.float().numpy()
        return (self._undone or Normalisation((0.0,), (1.0,))).undone(values), label


AnyViews = Views | CalledViews
