"""Tar files (shards) in the format of WebDataset. The files of a sample are adjacent and share a name.

    cat/0001.jpg  cat/0001.cls  cat/0001.json  cat/0002.jpg ...

Each shard is indexed once. The positions of its images, which of them are readable, and the labels are kept
in the user's cache folder, with the size and modification time of the shard. Then any sample can be read at
any time, as in a folder, so that order, resuming and the shares of the ranks are exact.

Parts: if the names of all shards contain ``train``, ``val`` or ``test`` (``imagenet-train-0001.tar``,
``val/0001.tar``), these are the parts.

Samples are named as in WebDataset: https://github.com/webdataset/webdataset, ``base_plus_ext``.
"""

import io
import json
import logging
import os
import re
import sys
import tarfile
from array import array
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from glob import glob, has_magic
from itertools import accumulate
from pathlib import Path

import numpy as np
import torch

from stopgrad._utils.extras import require
from stopgrad._utils.paths import printable
from stopgrad.data.assemble import PART_NAMES, Found, grouped, skipped_rows
from stopgrad.data.decoding.decode import ADDED_SUFFIXES, SUFFIXES, UnreadableImage
from stopgrad.data.decoding.failures import (
    raise_if_machine,
)
from stopgrad.data.files.blobs import Columns, Texts
from stopgrad.data.files.buckets.listing import Listing
from stopgrad.data.files.caches.file_checks import Checks, Ints, read_cache, write_cache
from stopgrad.data.files.storage import Url, absolute, exact_stamp, open_file, place_of, resolved
from stopgrad.data.files.stores import Store
from stopgrad.data.finding.bucket_shards import find_bucket_shards
from stopgrad.data.labels.interpreter import Rows, interpret
from stopgrad.data.settings import DataSettings
from stopgrad.data.skipped import Skipped
from stopgrad.data.workers.sharing import shared_map
from stopgrad.errors import FileForbidden, FileGone, ReadFailure, UsageError

log = logging.getLogger(__name__)

#: default suffix of the files that hold the labels
LABEL = "cls"
_NAME = re.compile(r"^((?:.*/|)[^.]+)[.]([^/]*)$")
_REMOTE = ("pipe:", "http:", "https:", "hf:")


def find_webdataset(settings: DataSettings) -> Found:
    """Find the samples in the shards that ``settings.dir`` names: a folder, a file, or a pattern of files.

    Raises:
        UsageError: if there is no shard, or one is compressed or not a tar file.
        MissingExtra: for a pattern with braces, if the extra ``data`` is not installed.
    """
    if settings.dir is None:
        raise UsageError(
            'data webdataset: needs the shards, such as --data-dir "FOLDER/train-{000..099}.tar"'
        )
    place = place_of(settings.dir)
    pattern = str(place)
    paths, listing = find_bucket_shards(place) if isinstance(place, Url) else (find_shards(pattern), None)
    shards = list(
        shared_map(
            partial(_shard, settings=settings, listing=listing), paths, "Listing the shards", workers=0
        )
    )
    store = Shards(pattern, shards, listing)
    checks, skipped = Checks.none(len(store)), []
    for shard, start in zip(shards, store.starts.tolist(), strict=True):
        own = np.arange(len(shard.names))
        checks.carry(shard.checks, own, start + own)
        if shard.broken:
            skipped.append(Skipped(printable(shard.path), shard.broken))
    labels, rows = [sys.intern(label) for shard in shards for label in shard.labels], checks.readable
    _tell_of_unlabelled(store, rows[~np.fromiter(map(bool, labels), bool)[rows]], len(rows), settings.label)
    found = Found.unlabelled(store, checks, rows, (*skipped, *skipped_rows(store, checks)))
    if not settings.options.one_meaning:
        numbers, names = grouped((label or None for label in labels), numbers=True)
        found = replace(found, label=numbers, names=names)
    elif any(labels):
        found = found.labelled(interpret(Rows(range(len(labels)), {"label": labels}), settings.label_kind))
    part = np.repeat(_parts(paths), [len(shard.names) for shard in shards])[rows]
    return replace(found, rows={name: rows[part == name] for name in ("train", "val", "test")})


def find_shards(pattern: str) -> list[str]:
    """Return the tar files in a folder, or the files that match a pattern with braces or wildcards.

    Raises:
        UsageError: if there is no file, or a file that the pattern names is missing.
        MissingExtra: for braces, if the extra ``data`` is not installed.
    """
    if pattern.startswith(_REMOTE):
        raise UsageError(
            f"data webdataset: {pattern}: only files on disk or in a bucket can be read; copy them there"
        )
    if os.path.isdir(pattern):
        found = sorted(str(path) for path in Path(pattern).rglob("*.tar"))
    else:
        found, slashed = [], pattern.replace(os.sep, "/")  # braceexpand would remove backslashes
        for each in require("braceexpand", "data").braceexpand(slashed) if "{" in pattern else [pattern]:
            found += sorted(glob(each, recursive=True)) if has_magic(each) else [each]
    missing = [path for path in found if not os.path.isfile(path)]
    if missing or not found:
        which = f"{missing[0]}: no such file" if missing else f"{pattern}: no shards (*.tar) found"
        raise UsageError(f"data webdataset: {which}")
    return list(dict.fromkeys(found))


@dataclass(frozen=True, eq=False)
class _Shard:
    """The N samples of a tar file: names, offsets and sizes of their images, and labels ("" for none)."""

    path: str
    names: Texts
    offset: Ints
    size: Ints
    labels: Texts
    checks: Checks
    broken: str = ""  # why the rest of the shard is missing
    stamp: bytes = b""  # size, times and path of the file before it was listed


class Shards(Store):
    """Store of the images in tar files. Each is read directly, without reading what comes before it."""

    def __init__(self, place: str, shards: Sequence[_Shard], listing: Listing | None = None) -> None:
        self.place, self.listing = place, listing
        self.archives = [shard.path for shard in shards]
        self._called = _below_all(self.archives)
        self._names = [shard.names for shard in shards]
        self._stamps = [shard.stamp for shard in shards]
        self._starts = [0, *accumulate(map(len, self._names))]
        # tensors are shared with worker processes, both forked and spawned ones
        self._offset = torch.cat([torch.from_numpy(shard.offset) for shard in shards])
        self._size = torch.cat([torch.from_numpy(shard.size) for shard in shards])

    @property
    def starts(self) -> Ints:
        """The first row of each shard, int64 (shards,)."""
        return np.array(self._starts[:-1], np.int64)

    def __len__(self) -> int:
        return len(self._offset)

    def name(self, row: int) -> str:
        """The shard and the name of the file in it."""
        shard, within = self._find(row)
        return printable(f"{self._called[shard]}/{self._names[shard][within]}")

    def open(self, row: int) -> io.BytesIO:
        """The image's bytes; `UnreadableImage` if the sample has none, or `ReadFailure`."""
        if self._offset[row] < 0:
            raise UnreadableImage("a sample without an image")
        path = self.archives[self._find(row)[0]]
        try:
            with open_file(path) as file:
                file.seek(int(self._offset[row]))
                return io.BytesIO(file.read(int(self._size[row])))
        except OSError as error:
            raise ReadFailure(f"cannot read {path}: {error.strerror or error}") from error
        except (FileGone, FileForbidden) as error:  # it is more than one image
            raise ReadFailure(str(error)) from error

    def extents(self, row: int) -> list[tuple[str, int, int | None]]:
        """Return the shard of an image, where it begins in there, and its number of bytes."""
        return [(*self.location(row), int(self._size[row]))]

    def location(self, row: int) -> tuple[str, int]:
        """Return the shard of an image, and where it begins in there."""
        return self.archives[self._find(row)[0]], int(self._offset[row])

    def stamp(self, row: int) -> bytes:
        """Return what changes with the image, without reading it."""
        return b"%d %s" % (self._offset.numpy()[row], self._stamps[self._find(row)[0]])

    def content(self, row: int) -> bytes:
        """Return the encoded image."""
        return self.open(row).read()

    def _find(self, row: int) -> tuple[int, int]:
        shard = bisect_right(self._starts, row) - 1
        return shard, row - self._starts[shard]


def _below_all(paths: Sequence[str]) -> list[str]:
    """Return the paths relative to their common folder."""
    common = os.path.commonpath([os.path.dirname(os.path.abspath(path)) for path in paths])
    return [os.path.relpath(path, common).replace(os.sep, "/") for path in paths]


def _parts(paths: Sequence[str]) -> list[str]:
    """Return the part of each shard, from its name. All are train if not every name contains a part."""
    named = [
        {PART_NAMES.get(word) for word in re.split("[^a-z]+", p.lower())} - {None} for p in _below_all(paths)
    ]
    if any(len(names) != 1 for names in named) or {"train"} not in named:
        return ["train"] * len(paths)
    return [str(name) for names in named for name in names]


def _tell_of_unlabelled(store: Shards, rows: Ints, images: int, label: str | None) -> None:
    if not len(rows):
        return
    first = store.name(int(rows[0]))
    if label is not None:
        raise UsageError(f"data webdataset: {len(rows)} images have no label .{label}, the first is {first}")
    if len(rows) < images:
        log.warning("%s: %d images have no label (first: %s)", store.place, len(rows), first)


# ---- the index of a shard


def _shard(path: str, settings: DataSettings, listing: Listing | None) -> _Shard:
    """Return the samples of a shard, from the cache if the shard has not changed."""
    info = exact_stamp(path)
    key = "\0".join([str(resolved(path)), settings.image or "", settings.label or "", str(settings.rules)])
    stamp = np.array([info.size, info.modified])
    known = read_cache("shard", key)
    if known and np.array_equal(known["stamp_of_file"], stamp):
        names, labels = (Texts.of_columns(known, name) for name in ("names", "labels"))
        checks, broken = Checks.of_columns(known), str(known["broken"])
        shard = _Shard(path, names, known["offset"], known["size"], labels, checks, broken)
    else:
        shard = _list_shard(path, settings)

    def save() -> None:
        columns: Columns = {
            "stamp_of_file": stamp,
            "offset": shard.offset,
            "size": shard.size,
            "broken": np.array(shard.broken),
            **shard.names.columns("names"),
            **shard.labels.columns("labels"),
            **shard.checks.columns(),
        }
        write_cache("shard", key, columns)

    shard.checks.complete(Shards(path, [shard], listing), "Checking images", settings.workers, save)
    state = (*info, os.fsencode(absolute(path)))
    return replace(shard, stamp=b"%d %d %d %s" % state)


@dataclass
class _Sample:
    key: str
    members: dict[str, tuple[str, int, int]] = field(default_factory=dict)  # suffix -> name, offset, size
    label: str = ""


def _list_shard(path: str, settings: DataSettings) -> _Shard:
    """Read the headers of all members, and the labels, but not the images."""
    names, labels, broken = [], [], ""
    offset, size = array("q"), array("q")
    try:
        with open_file(path) as file, tarfile.open(fileobj=file, mode="r:") as tar:
            for sample in _samples(tar, settings.label or LABEL):
                if not sample.members:
                    continue  # the empty one before the first
                name, at, many = _image_of(sample, settings)
                names.append(name)
                labels.append(sample.label)
                offset.append(at)
                size.append(many)
    except (tarfile.TarError, OSError, EOFError) as error:
        raise_if_machine(error, path)
        if not names:
            raise UsageError(
                f"data webdataset: {path}: not an uncompressed tar file ({error}); "
                "if it is compressed, decompress it first, for example with gunzip"
            ) from error
        broken = f"cut off or damaged after {len(names)} samples: {error}"
    starts, sizes = (np.array(column, dtype=np.int64) for column in (offset, size))
    return _Shard(path, Texts(names), starts, sizes, Texts(labels), Checks.none(len(names)), broken)


def _samples(tar: tarfile.TarFile, label: str) -> Iterator[_Sample]:
    """Yield samples: adjacent members whose names agree up to the first dot after the last slash."""
    in_json = label.lower().startswith("json.")
    suffix_of_label, _, key_of_label = label.partition(".") if in_json else (label, "", "")
    sample = _Sample("")
    try:
        for member in tar:
            match = _NAME.match(member.name)
            if not match or not member.isreg() or member.issparse():
                continue
            key, suffix = match[1], match[2].lower()
            if key != sample.key or suffix in sample.members:
                yield sample
                sample = _Sample(key)
            sample.members[suffix] = (member.name, member.offset_data, member.size)
            if suffix == suffix_of_label.lower() and (content := tar.extractfile(member)) is not None:
                sample.label = _label(content.read(), key_of_label)
        _require_end(tar)
    except tarfile.TarError:
        yield sample
        raise
    yield sample


def _require_end(tar: tarfile.TarFile) -> None:
    # tarfile also stops at a damaged header; at the real end is a block of zeros, or the file ends
    assert tar.fileobj is not None
    tar.fileobj.seek(tar.offset)
    if tar.fileobj.read(tarfile.BLOCKSIZE).strip(b"\0"):
        raise tarfile.ReadError("damaged header of a file in it")


def _label(content: bytes, key: str) -> str:
    """Return a label as text: the whole content, or the value of ``key`` in a JSON object; "" if missing."""
    try:
        value = json.loads(content).get(key) if key else content.decode().strip()
    except (ValueError, AttributeError):
        return ""
    return str(value) if isinstance(value, str | int) and not isinstance(value, bool) else ""


def _image_of(sample: _Sample, settings: DataSettings) -> tuple[str, int, int]:
    """Name, offset and size of the sample's image; offset -1 if it has none."""
    known = SUFFIXES if settings.options.added_formats else SUFFIXES - ADDED_SUFFIXES
    # An array beside a picture is usually its vector or its mask. Newer formats come last, so that a sample
    # gives the image that it gave in earlier releases.
    for own in sorted(sample.members, key=lambda own: (f".{own}" in ADDED_SUFFIXES, own == "npy")):
        if f".{own}" in known if settings.image is None else own == settings.image.lower():
            return sample.members[own]
    return sample.key, -1, 0
