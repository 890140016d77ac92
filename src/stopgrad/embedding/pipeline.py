"""A whole `stopgrad embed`: find out which vectors are missing, compute them, and write the file.

Of several processes, each computes a share. Only the first one writes, so they need no common disk for that.
"""

from collections.abc import Callable, Hashable
from contextlib import ExitStack, closing
from dataclasses import asdict
from functools import partial
from typing import Any

import numpy as np

from stopgrad._utils.progress import note, phase
from stopgrad.data.sources import Skipped
from stopgrad.data.sources.caches.file_checks import Ints
from stopgrad.data.sources.describe import crop_notes
from stopgrad.data.sources.storage import Place
from stopgrad.embedding.compute import Round, Rounds
from stopgrad.embedding.images import Images
from stopgrad.embedding.keys import fingerprint, keys_of
from stopgrad.embedding.output_cache import AGAIN, OutputCache
from stopgrad.embedding.squares import Squares
from stopgrad.embedding.uploaded import cache_for
from stopgrad.embedding.vector_store import Records
from stopgrad.errors import UsageError
from stopgrad.evaluation.shares import Shares
from stopgrad.evaluation.vector_files import write_blocks
from stopgrad.runs.fabric import Fabric
from stopgrad.runs.loading import Layer, LoadedRun
from stopgrad.runs.memory import freed_memory_kept
from stopgrad.runs.processes import found_once, make_fabric, of_all, on_first, peers, to_first
from stopgrad.runs.signals import noted_signals, obey


class NothingReadable(UsageError):
    """All images that were asked for are damaged."""


def run(
    loaded: LoadedRun, find: Callable[[], Images], out: Place, fabric: Fabric | None, *,
    layer: Layer, precision: str, fast: bool, backup: bool = True, thumbnails: bool = False,
    temporary: bool = False,
) -> dict[str, Any]:  # fmt: skip
    """Embed the images that ``find`` returns. Return the counts; all processes but the first return none.

    ``backup`` says whether an earlier output with more or other images is kept under another name.
    A ``temporary`` output will be deleted, so a stop gives no advice to continue.

    Raises:
        UsageError: if no image can be read, ``out`` cannot be written, or the processes see different input.
        PeerLost: if another process has ended.
    """
    if fabric is None or not _agree(fabric, str(out)):  # each process has a file of its own
        fabric = make_fabric("cpu", "fp32")
    with peers(fabric, AGAIN), ExitStack() as stack:
        with phase("Finding the images", kept=False):
            images = found_once(fabric, find, lambda found: found.part)
        how = fingerprint(loaded, images.part, layer, precision, fast)
        same_images = _agree(fabric, images.origin) or _agree(fabric, images.listing())
        if not (same_images and _agree(fabric, how)):
            raise UsageError("embed: the processes see different images or weights; give all the same files")
        cache = cache_for(out)
        on_first(fabric, lambda: stack.enter_context(cache.locked()))
        keys = on_first(fabric, partial(keys_of, images.part, how))
        with phase("Looking for saved vectors", kept=False):
            missing = on_first(fabric, partial(cache.missing, keys, loaded.folder))
            contents = on_first(fabric, cache.store.contents)
        own = missing[Shares(fabric.global_rank, fabric.world_size).of(len(missing))]
        reused = len(images.part) - len(missing)
        squares = Squares(images.part, own, loaded.embedder.size, loaded.embedder.resize, fast, how, contents)
        with (
            phase("Embedding", len(images.part), reused),
            freed_memory_kept(),
            closing(Rounds(loaded, layer, squares, keys)) as rounds,
        ):
            recognised, unreadable = _compute(rounds, len(missing), cache, keys, fabric, temporary)
        with phase("Writing the file", kept=False):
            written = on_first(fabric, partial(_write, images, unreadable, cache, keys, backup, thumbnails))
    written["notes"] = [*crop_notes(images.oblong, loaded.embedder.resize.fit), *written["notes"]]
    return {**written, "reused": reused + recognised} if fabric.is_global_zero else {}


def _agree(fabric: Fabric, own: Hashable) -> bool:
    """Return whether all processes have the same value."""
    return len(set(of_all(fabric, own))) == 1


def _compute(
    rounds: Rounds, left: int, cache: OutputCache, keys: Ints, fabric: Fabric, temporary: bool
) -> tuple[int, dict[int, str]]:
    """Save the vectors of ``left`` images. A signal or a failure to read waits for the saving.

    Returns:
        In the first process, how many images were recognised by their content, and why rows were unreadable.
    """
    recognised, unreadable = 0, dict[int, str]()

    def save(made: list[Round]) -> int:
        nonlocal recognised
        for one in made:
            cache.add(one.new, one.vectors)
            cache.add_recognised(one.recognised)
            recognised += len(one.recognised)
            unreadable.update(one.unreadable)
        for one in made:
            if one.failure is not None:
                raise one.failure
        return sum(len(one.new) + len(one.recognised) + len(one.unreadable) for one in made)

    while left:
        with noted_signals() as stops:
            made = to_first(fabric, rounds.next(stops))
            left -= on_first(fabric, partial(save, made))
        if stops:
            if fabric.is_global_zero and not temporary:
                note(f"stopped after {len(keys) - left:,} of {len(keys):,} images; {AGAIN}")
            obey(stops[0])
    return recognised, unreadable


def _write(
    images: Images, unreadable: dict[int, str], cache: OutputCache, keys: Ints, backup: bool, thumbnails: bool
) -> dict[str, Any]:
    check_readable(images, unreadable)
    kept = np.delete(np.arange(len(keys)), list(unreadable))
    records = cache.store.records()[cache.store.find(keys[kept])]
    with cache.replacing(records, backup) as path:
        width = write_blocks(path, cache.store.blocks(keys[kept]), images.rows(kept, thumbnails))
    return describe(images, kept, records, unreadable) | {"width": width, "backup": cache.backup}


def check_readable(images: Images, unreadable: dict[int, str]) -> None:
    """Raise `NothingReadable` if all rows are ``unreadable``."""
    if len(unreadable) == len(images.part):
        example = f" ({images.part.name(0)}: damaged: {unreadable[0]})" if unreadable else ""
        raise NothingReadable(f"embed: no image can be read{example}")


def describe(images: Images, kept: Ints, records: Records, unreadable: dict[int, str]) -> dict[str, Any]:
    """Return what reading has shown about the rows ``kept``, which have these records, and the others."""
    damaged = [Skipped(images.name(row), f"damaged: {reason}") for row, reason in sorted(unreadable.items())]
    cut = [images.name(row) for row in kept[records["cut"]]]
    return {
        "images": len(kept),
        "part": images.selection,
        "content_in_border": cut,
        "skipped": [asdict(file) for file in (*images.skipped, *damaged)],
        "notes": [*images.notes, *images.range_notes(kept, records["loss"]), *_border_notes(cut)],
    }


def _border_notes(ids: list[str]) -> list[str]:
    if not ids:
        return []
    some = ", ".join(ids[:3]) + (", ..." if len(ids) > 3 else "")
    return [
        f"the encoder cuts off a border, in which {len(ids):,} of these images have content ({some}); "
        "adapt again with such images"
    ]
