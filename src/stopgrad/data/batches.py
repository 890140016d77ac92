"""Batches of views. Their order depends only on the seed and the epoch.

Legend: B images in this rank's share of a batch, V views, C channels, S view size.
"""

import itertools
import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial

import numpy as np
import torch
from numpy.typing import NDArray
from torch import Tensor
from torch.utils.data import default_collate

from stopgrad._utils.devices import send
from stopgrad._utils.resize import PLAIN, Resize, resize_square
from stopgrad.data.loaders import Loader, read_once, workers_for
from stopgrad.data.own_views import CalledViews
from stopgrad.data.parts import SamplePart
from stopgrad.data.role_views import RoleViews, unpacked
from stopgrad.data.sources import Part
from stopgrad.data.views import Views, evaluation_view, scaled
from stopgrad.data.workers import processes
from stopgrad.data.workers.parallel import own_processors
from stopgrad.errors import UsageError

#: views of several small batches are made together, up to this many bytes
VIEWED_TOGETHER = 2 * 2**20
#: the same on a GPU, for all views together: launching their kernels takes as long for few images as for many
VIEWED_ON_GPU = 256 * 2**20


@dataclass(frozen=True, eq=False)
class Batch:
    """``index`` int64 (B,) on the CPU; ``views`` each float32 (B,C,S,S) in [0, 1] on the device.

    ``labels``: int64 (B,) on the device, or None.
    """

    index: Tensor
    views: tuple[Tensor, ...]
    labels: Tensor | None


class Order(ABC):
    """Which inputs one rank gets in which batch.

    Each epoch shuffles them anew, in an order that depends only on ``seed`` and the epoch. If images must be
    read nearly in order (``Store.near``), only groups of that many neighbours are shuffled. Images that do
    not fill the last batch are left out of that epoch. Every rank takes a contiguous share of each batch.
    Together, the shares are the batch of a run with one process.

    Raises:
        UsageError: if the part has fewer images than a batch, or ``world`` does not divide the batch.
    """

    def __init__(
        self, part: Part, batch_size: int, seed: int, rank: int, world: int, device: torch.device | str
    ) -> None:
        if batch_size < 1 or batch_size % world:
            raise UsageError(f"batch_size {batch_size}: must be a positive multiple of the {world} processes")
        if batch_size > len(part):
            fits = max(world, 2 ** int(math.log2(len(part))) // world * world)
            raise UsageError(
                f"batch_size {batch_size}: there are only {len(part)} images to train on; "
                f"--batch-size {fits} works"
            )
        self.part, self.batch_size, self.seed, self.device = part, batch_size, seed, torch.device(device)
        self._near = part.store.near
        self._share = slice(rank * batch_size // world, (rank + 1) * batch_size // world)

    def __len__(self) -> int:
        """Number of batches per epoch."""
        return len(self.part) // self.batch_size

    def order(self, epoch: int) -> Tensor:
        """Image indices of this rank in ``epoch``: int64 (batches, B)."""
        # NumPy guarantees that the numbers of RandomState never change
        random = np.random.RandomState(np.random.MT19937(np.random.SeedSequence([self.seed % 2**64, epoch])))
        order = torch.from_numpy(_shuffled(random, len(self.part), self._near))
        return order[: len(self) * self.batch_size].view(len(self), self.batch_size)[:, self._share]

    @abstractmethod
    def epoch(self, epoch: int, start: int = 0) -> Iterator[Batch]:
        """Yield the batches of ``epoch`` from number ``start`` on. Skipping the earlier ones is free."""

    @abstractmethod
    def close(self) -> None:
        """Stop the worker processes. The next epoch starts them again."""

    def _labels(self, index: Tensor) -> Tensor | None:
        return None if self.part.labels is None else send(self.part.labels[index], self.device)


class CalledBatches(Order):
    """Batches of a user's own views, which worker processes make. The arguments are those of `Batches`."""

    def __init__(
        self, part: Part, views: CalledViews, batch_size: int, *, seed: int, rank: int = 0, world: int = 1,
        device: torch.device | str = "cpu", workers: int | None = None, count: int = 2,
    ) -> None:  # fmt: skip
        super().__init__(part, batch_size, seed, rank, world, device)
        read, self._sizes = partial(_called, part, views, seed, count), views.sizes_of(count)
        # threads would share the global generators, and processes would each repeat the code's own one
        in_workers = views.repeats and processes.can_start(read)
        workers = (own_processors() if workers is None else workers) if in_workers else 0
        self._loader = Loader(read, part, workers, self.device.type == "cuda")

    def epoch(self, epoch: int, start: int = 0) -> Iterator[Batch]:
        """See `Order.epoch`."""
        order = self.order(epoch)[start:]
        for index, views in zip(order, self._loader((epoch, row.tolist()) for row in order), strict=True):
            views = send(views, self.device)
            each = unpacked(views, [(size, size) for size in self._sizes]) if self._sizes else views.unbind()
            yield Batch(index, tuple(view.contiguous() for view in each), self._labels(index))

    def close(self) -> None:
        """See `Order.close`."""
        self._loader.close()


class Batches(Order):
    """Batches of our views, for one rank.

    Args:
        part: training images, in memory or in files.
        views: how the views are made; files of different sizes are cropped by the workers that decode them.
        batch_size: images per batch, over all ranks.
        seed: for the order and the views.
        rank, world: index of this rank, from 0, and number of ranks.
        device: where the views are made.
        workers: number of worker processes that decode files, or 0 to decode in this process. For None, see
            `workers_for`.
        map_views: works like the built-in ``map``, and may make the views of images in memory in parallel.
        count: V, views per image. The first two are the same, bit for bit, for any ``count``.
        room: images in memory are copied to the device if they have at most this many bytes.
    """

    def __init__(
        self,
        part: Part,
        views: Views | RoleViews,
        batch_size: int,
        *,
        seed: int,
        rank: int = 0,
        world: int = 1,
        device: torch.device | str = "cpu",
        workers: int | None = None,
        map_views: Callable[..., Iterable[Tensor]] = map,
        count: int = 2,
        room: float = 0,
    ) -> None:
        super().__init__(part, batch_size, seed, rank, world, device)
        self.views, self._map_views, self._count = views, map_views, count
        # Files of one size are cropped in batches, which is faster. Earlier runs rounded each crop instead.
        self._whole = part.images is not None or bool(
            part.size and not part.is_stream and not part.reading.pillow_only
        )
        if part.images is not None:
            self._resident = part.images.nbytes <= room or self.device.type == "cpu"
            self._images = part.images.to(self.device) if self._resident else part.images
        else:
            read = partial(_stacked, part) if self._whole else partial(_crops, part, views, seed, count)
            self._loader = Loader(read, part, workers_for(part, workers), self.device.type == "cuda")

    def epoch(self, epoch: int, start: int = 0) -> Iterator[Batch]:
        """See `Order.epoch`."""
        if self._whole:
            yield from self._from_whole_images(self.order(epoch), epoch, start)
            return
        order = self.order(epoch)[start:]
        for index, crops in zip(order, self._loader((epoch, row.tolist()) for row in order), strict=True):
            crops = send(crops, self.device)
            views = self.views.finish(crops, index, seed=self.seed, epoch=epoch)
            yield Batch(self._rows_at(index), views, self._labels(self._rows_at(index)))

    def _from_whole_images(self, order: Tensor, epoch: int, start: int) -> Iterator[Batch]:
        """Make the views of several small batches together, in a quarter of the time.

        The groups of batches do not depend on ``start``. Rounding depends on what is computed together, and
        a resumed run must give the same result, bit for bit.
        """
        size = order.shape[1]
        together = max(1, self._viewed_together() // size)
        groups = {
            at: order[at : at + together] for at in range(start - start % together, len(order), together)
        }
        if self.part.images is not None:
            gathered = (self._gather(self._rows_at(rows.flatten())) for rows in groups.values())
        else:
            tasks = ((epoch, rows.flatten().tolist()) for rows in groups.values())
            gathered = (send(images, self.device) for images in self._loader(tasks))
        for (first, rows), images in zip(groups.items(), gathered, strict=True):
            view = partial(self.views.view, images=images, index=rows.flatten(), seed=self.seed, epoch=epoch)
            split = [made.split(size) for made in self._map_views(view, range(self._count))]
            labels = self._labels(self._rows_at(rows))
            for number, own, *views in zip(itertools.count(first), self._rows_at(rows), *split, strict=False):
                if number >= start:
                    yield Batch(own, tuple(views), None if labels is None else labels[number - first])

    def _viewed_together(self) -> int:
        """Return the number of images whose views are made at once."""
        pixel = self.part.channels * torch.float32.itemsize
        if self.device.type != "cuda" or self.part.images is None:
            return VIEWED_TOGETHER // (pixel * self.views.size**2)
        pixels = max(self.views.size**2, math.prod(self.part.images.shape[2:]))
        return VIEWED_ON_GPU // (pixel * pixels * self._count)

    def close(self) -> None:
        """See `Order.close`."""
        if self.part.images is None:
            self._loader.close()

    def _rows_at(self, places: Tensor) -> Tensor:
        """Return the images for entries of `order`. A subclass may show an image at several places."""
        return places

    def _gather(self, index: Tensor) -> Tensor:
        if self._resident:
            return self._images[send(index, self.device)]
        return send(self._images[index], self.device)


def _shuffled(random: np.random.RandomState, count: int, near: int | None) -> NDArray[np.int64]:
    """Shuffle 0..count-1: all together, or in groups of ``near`` neighbours with a random first border."""
    if near is None:
        return random.permutation(count).astype(np.int64)
    edges = [0, *range(1 + random.randint(near), count, near), count]
    pieces = [start + random.permutation(stop - start) for start, stop in itertools.pairwise(edges)]
    return np.concatenate(pieces).astype(np.int64)


def evaluation_batches(
    part: Part,
    size: int,
    batch_size: int = 256,
    *,
    resize: Resize = PLAIN,
    device: torch.device | str = "cpu",
    workers: int | None = None,
) -> Iterator[tuple[Tensor, Tensor]]:
    """Iterate over all images of a part in order, prepared by ``evaluation_view``.

    Yields:
        index int64 (B,) on the CPU, images float32 (B,C,size,size) in [0, 1] on the device.
    """
    if part.images is not None:
        for index in torch.arange(len(part)).split(batch_size):
            images = part.images[index[0] : index[-1] + 1].to(device)
            yield (
                index,
                images.clone() if isinstance(part, SamplePart) else evaluation_view(images, size, resize),
            )
        return
    done = 0
    for images in regrouped(read_once(partial(_squares, part, size, resize), part, workers), batch_size):
        yield torch.arange(done, done + len(images)), scaled(send(images, torch.device(device)))
        done += len(images)


def regrouped(pieces: Iterable[Tensor], size: int) -> Iterator[Tensor]:
    """Yield the rows of ``pieces`` in groups of ``size``; the last group may be smaller."""
    held: list[Tensor] = []
    for piece in pieces:
        held.append(piece)
        if (count := sum(map(len, held))) >= size:
            groups = list(torch.cat(held).split(size))
            held = [groups.pop()] if count % size else []
            yield from groups
    if sum(map(len, held)):
        yield torch.cat(held)


def _squares(part: Part, size: int, resize: Resize, rows: range) -> Tensor:
    """Return the images ``rows`` as squares (B,C,size,size), with values from 0 to 255."""
    return torch.cat([resize_square(part[i][None], size, resize).contiguous() for i in rows])


def _stacked(part: Part, task: tuple[int, list[int]]) -> Tensor:
    """Return the images of a task, which have one size, as uint8 (B,C,H,W)."""
    with part.read_ahead(task[1]):
        batch: Tensor = default_collate([part[i] for i in task[1]])
    return batch.contiguous()


def _crops(
    part: Part, views: Views | RoleViews, seed: int, count: int, task: tuple[int, list[int]]
) -> Tensor:
    """Return the crops of all views, uint8 (B,V,C,S,S), for an epoch and the images of a batch."""
    epoch, rows = task
    drawn = ((i, views.crops(i, seed=seed, epoch=epoch, count=count)) for i in rows)
    with part.read_ahead(rows):
        # in a worker it stacks them directly into shared memory
        batch: Tensor = default_collate([crops.cut(part.read(i, crops.shrink)) for i, crops in drawn])
    return batch


def _called(part: Part, views: CalledViews, seed: int, count: int, task: tuple[int, list[int]]) -> Tensor:
    """Return a user's views (V,B,...), for an epoch and the inputs of a batch.

    Views of several sizes come as (B, C, pixels of all views).
    """
    if views.sizes_of(count):
        return torch.cat(
            [view.flatten(2) for view in views.sized(part, task[1], count, seed, task[0])], dim=2
        )
    return views.stacked(part, task[1], count, seed, task[0]).contiguous()
