"""The key of a vector: a number that changes whenever its image, or the way to embed it, changes."""

import hashlib
import os

import numpy as np
import torch

from stopgrad.data.sources import ArrayPart, FilePart, Part
from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.data.sources.decoding.decode import UnreadableImage
from stopgrad.progress import phase
from stopgrad.runs.loading import LoadedRun
from stopgrad.version import VERSION


def fingerprint(loaded: LoadedRun, part: Part, *options: object) -> bytes:
    """Return a hash of all that turns an image into a vector: decoding, resizing, network and ``options``."""
    model, embedder, facts = loaded.learner or loaded.encoder, loaded.embedder, loaded.facts
    decoding = (
        (part.reading, part.size, part.legacy_resize) if isinstance(part, FilePart) else part.images.shape[1:]
    )
    network = (loaded.encoder.settings, [type(module).__name__ for module in model.modules()])
    described = (VERSION, decoding, embedder.size, embedder.resize, facts.mean, facts.std, network, options)
    digest = hashlib.sha256(repr(described).encode())
    for weights in (*model.parameters(), *model.buffers()):
        digest.update(weights.detach().cpu().contiguous().flatten().view(torch.uint8).numpy().data)
    return digest.digest()


def keys_of(part: Part, how: bytes) -> Ints:
    """Return the keys (N,) of a part's vectors, for the `fingerprint` ``how``.

    Call it before the images are read. A file that changes in between is then embedded again next time.
    """
    keys, here = np.empty(len(part), np.int64), os.getcwd()
    with phase("Looking for changes", len(part), kept=False) as going:
        for i in range(len(part)):
            keys[i] = int.from_bytes(hashlib.sha256(how + _state(part, i, here)).digest()[:8], signed=True)
            if i % 1000 == 999:
                going.advance(1000)
    return keys


def _state(part: Part, i: int, here: str) -> bytes:
    """Return the path, size and times of a file, or the content of an image that is no file of its own."""
    if isinstance(part, ArrayPart):
        return part[i].numpy().tobytes()
    try:
        source = part.store.open(part.row(i))
        if not isinstance(source, str):
            return source.read()
        file = os.stat(source)
    except (OSError, UnreadableImage):
        return os.urandom(16)
    # Archives and `cp -p` set the time of modification, but they cannot set ctime.
    path = os.fsencode(os.path.normpath(os.path.join(here, source)))
    return b"%d %d %d %s" % (file.st_size, file.st_mtime_ns, file.st_ctime_ns, path)
