"""The keys of a vector: numbers that change whenever its image, or the way to embed it, changes.

The *key* of a file comes from its path, size and times, so it is known without reading the file. If no vector
has that key, the file is read, and its *content key* may still find one. Images that share a file get
these keys from the methods ``stamp`` and ``content`` of their store.

Copies on several nodes have different times. A file that another node looks at next time is therefore read
again, but not embedded again.
"""

import hashlib
import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import numpy as np
import torch

from stopgrad.data.sources import DataSettings, Part
from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.data.sources.decoding.decode import UnreadableImage, denied_as_unreadable
from stopgrad.data.sources.decoding.failures import raise_if_machine
from stopgrad.data.sources.decoding.formats.raster import Raster
from stopgrad.data.sources.storage import absolute, open_file, stamp_of
from stopgrad.networks._given import MODULE
from stopgrad.runs.loading import Layer, LoadedRun

COMPUTATION = "0.3.0"
"""The last release that changed the vector of an image, for the same weights and settings. Any other value
discards all vectors that users have saved."""
NO_CONTENT = 0
"""The content key of an image without a stamp: its key comes from its content already."""


def fingerprint(
    loaded: LoadedRun, part: Part, layer: Layer = "h", precision: str = "fp32", fast: bool = False
) -> bytes:
    """Return a hash of all that turns an image into a vector: decoding, resizing, network and options."""
    model, embedder, facts = loaded.learner or loaded.encoder, loaded.embedder, loaded.facts
    if part.images is None:
        reading = DataSettings().read_as(part.reading).reading  # a run leaves open what embed spells out
        decoding: tuple[object, ...] = (reading, part.size, part.legacy_resize)
    else:
        decoding = part.images.shape[1:]
    modules = [type(module).__name__ for module in model.modules()]
    if loaded.learner is None:  # as release 0.3 named them, whose saved vectors stay valid
        modules = ["SolvedLearner", *modules, "Identity", "Identity"]
    network, options = (loaded.encoder.settings, modules), (layer, precision, fast)
    preparing = (decoding, embedder.size, embedder.resize, facts.mean, facts.std)
    digest = hashlib.sha256(repr((COMPUTATION, *preparing, network, options)).encode())
    if loaded.encoder.settings.name.startswith(MODULE):  # its code may have changed, so its output counts
        shape = (1, facts.channels, embedder.size, embedder.size)
        noise = torch.randn(shape, generator=torch.Generator().manual_seed(0))
        with torch.no_grad():
            digest.update(loaded.encoder(noise.to(embedder.device)).half().cpu().numpy().tobytes())
    for weights in (*model.parameters(), *model.buffers()):
        digest.update(weights.detach().cpu().contiguous().flatten().view(torch.uint8).numpy().data)
    return digest.digest()


def keys_of(part: Part, how: bytes) -> Ints:
    """Return the keys (N,) of a part's vectors, for the `fingerprint` ``how``.

    Call it before the images are read. A file that changes in between is then embedded again next time.

    Raises:
        ReadFailure: if a file is gone, or the machine cannot read it.
    """
    return np.fromiter(part.map(partial(_key, part, how), range(len(part)), "Looking for changes"), np.int64)


def content_key(part: Part, i: int, how: bytes) -> int:
    """Return the content key of an image. Suffixes of files count, as they choose the decoder."""
    if part.store.stamp(row := part.row(i)):
        return _number(how + part.store.content(row))
    described, files = how, part.files(i)
    for path in files:
        digest = hashlib.sha256()  # hashlib.file_digest clears a buffer that is larger than most tiles
        with denied_as_unreadable(part.store), _reading(path), open_file(path) as file:
            while block := file.read(2**16):
                digest.update(block)
        described += digest.digest() + os.fsencode(os.path.splitext(path)[1])
    return _number(described) if files else NO_CONTENT


def stamps(files: list[str]) -> bytes:
    """Return the paths, sizes and times of files."""
    found = []
    for path in files:
        with _reading(path):
            stamp = stamp_of(path)
        # Archives and `cp -p` set the time of modification, but they cannot set ctime.
        whole = os.fsencode(absolute(path))
        found.append(b"%d %d %d %s" % (*stamp, whole))
    return b"\0".join(found)


def _key(part: Part, how: bytes, i: int) -> int:
    return _number(how + _state(part, i))


def _state(part: Part, i: int) -> bytes:
    """Return the stamp of an image, or its content if it has none."""
    if part.images is not None:
        return part[i].numpy().tobytes()
    if stamp := part.store.stamp(part.row(i)):
        return stamp
    if files := part.files(i):
        return stamps(files)
    try:
        with _reading(part.store.place):
            source = part.store.open(part.row(i))
            assert not isinstance(source, Raster)  # a tile has a stamp
            return stamps([source]) if isinstance(source, str) else source.read()
    except UnreadableImage:  # it gets no vector
        return os.urandom(16)


def _number(described: bytes) -> int:
    return int.from_bytes(hashlib.sha256(described).digest()[:8], signed=True)


@contextmanager
def _reading(path: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise_if_machine(error, path)
        raise
