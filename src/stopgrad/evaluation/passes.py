"""Forward passes of a frozen network over images that are decoded on the way.

Shapes: N images, V versions of each (the whole image, or a view), C channels, S side, D features.
"""

import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from functools import partial
from threading import Lock

import torch
from torch import Tensor

from stopgrad import progress
from stopgrad.data.sources import FilePart, Part
from stopgrad.data.sources.decoding.decode import shrink_to
from stopgrad.data.sources.parts import fixed_permutation
from stopgrad.data.views import Views, evaluation_view
from stopgrad.evaluation.forward import Forward
from stopgrad.resize import Resize

MOST_THREADS = 8
Version = Callable[[Sequence[Tensor], Tensor], Tensor]
"""Turns N images, uint8 (C, H, W) each, and their numbers (N,) into float32 (N, C, S, S) in [0, 1]."""
Way = tuple[Version, Callable[[Tensor], Tensor]]
"""A version, and the network that gets it."""


def whole(size: int, resize: Resize) -> Version:
    """Return the version that shows an image unchanged, as `stopgrad embed` does."""
    return lambda images, _: torch.cat([evaluation_view(image[None], size, resize) for image in images])


def viewed(views: Views, seed: int, number: int) -> Version:
    """Return the version that shows a random view. The arguments and the image's number fix it."""

    def version(images: Sequence[Tensor], index: Tensor) -> Tensor:
        pairs = zip(index.tolist(), images, strict=True)
        crops = [views.crops(i, seed=seed, epoch=number, count=1).cut(image) for i, image in pairs]
        return views.finish(torch.stack(crops), index, seed=seed, epoch=number)[0]

    return version


def drawn(part: Part, count: int) -> Tensor:
    """Return the rows of at most ``count`` images, in a fixed random order; a stream keeps its own order."""
    return (torch.arange(len(part)) if is_stream(part) else fixed_permutation(len(part)))[:count]


def read(part: Part, rows: Tensor, size: int | None) -> list[Tensor]:
    """Decode images. Those much larger than ``size`` pixels are shrunk by the decoder, which is faster."""
    if isinstance(part, FilePart):
        shrink = None if size is None else partial(shrink_to, size)
        return [part.read(row, shrink) for row in rows.tolist()]
    return list(part.images[rows])


class Passes:
    """Runs networks over images in small batches. Each thread decodes, augments and embeds its own batch.

    Attributes:
        batch: images per batch.
        threads: batches that are worked on at once. They share torch's threads.
        seconds: time spent in the networks so far.
    """

    def __init__(self, device: torch.device, workers: int | None = None) -> None:
        self.device, self.seconds, self._cpu = device, 0.0, device.type == "cpu"
        self._forward = Forward(device)
        self.batch = 8 if self._cpu else 32
        self.threads = min(MOST_THREADS, torch.get_num_threads()) if workers is None else max(1, workers)

    def __call__(
        self,
        network: Callable[[Tensor], Tensor],
        part: Part,
        rows: Tensor,
        size: int | None,
        *versions: Version,
    ) -> Tensor:
        """Return the features (N, V, D) of the images ``rows``, on the CPU. ``size`` is S."""
        ways = [(version, network) for version in versions]
        return torch.stack(self.several(part, rows, partial(read, part, size=size), ways), dim=1)

    def several(
        self,
        part: Part,
        rows: Tensor,
        decode: Callable[[Tensor], list[Tensor]],
        ways: Sequence[Way],
        steps: int | None = None,
    ) -> list[Tensor]:
        """Decode each image once, and return its features (N, *) in each of the ways.

        An image counts as ``steps`` in the progress; by default as one for each way.
        """
        one_at_a_time = nullcontext() if self._cpu else Lock()  # a GPU needs the memory of one batch only
        batches = rows.split(self.batch)
        threads = 1 if is_stream(part) else min(self.threads, len(batches))
        spent: list[float] = []

        def embed(index: Tensor) -> list[Tensor]:
            images, features = decode(index), []
            for version, network in ways:
                pixels = version(images, index).contiguous(memory_format=torch.channels_last)
                with one_at_a_time:
                    began = time.perf_counter()
                    features.append(self._forward(network, pixels))
                    spent.append(time.perf_counter() - began)
            return features

        own, found = torch.get_num_threads(), []
        pool = ThreadPoolExecutor(threads, "passes", torch.set_num_threads, (max(1, own // threads),))
        try:
            for features in (map if threads == 1 else pool.map)(embed, batches):
                found.append(features)
                progress.advance(len(features[0]) * (steps or len(ways)))
        finally:
            pool.shutdown(cancel_futures=True)
            torch.set_num_threads(own)
        self.seconds += sum(spent) / (threads if self._cpu else 1)
        return [torch.cat(batches) for batches in zip(*found, strict=True)]

    def pace(
        self, network: Callable[[Tensor], Tensor], part: Part, size: int | None, *versions: Version
    ) -> tuple[float, float]:
        """Measure the seconds that a version of an image takes: in the network, and before it."""
        rows = drawn(part, self.batch * self.threads)
        rounds: list[tuple[float, float]] = []
        end = time.perf_counter() + 1
        while len(rounds) < 3 and (time.perf_counter() < end or not self._cpu):  # the first round is slower
            began, before = time.perf_counter(), self.seconds
            self(network, part, rows, size, *versions)
            inside = self.seconds - before
            rounds.append((inside, max(0.0, time.perf_counter() - began - inside)))
        inside, outside = (seconds / len(rows) / len(versions) for seconds in min(rounds))
        return inside, outside


def is_stream(part: Part) -> bool:
    """Return whether the images can only be read in their order."""
    return isinstance(part, FilePart) and part.store.near is not None
