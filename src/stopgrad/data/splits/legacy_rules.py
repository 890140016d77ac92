"""How earlier releases found labels and splits (``data.rules`` 1 and 2). Their runs depend on it."""

import hashlib
import os
from dataclasses import replace

import numpy as np

from stopgrad._utils.paths import printable
from stopgrad.data._versions import DataRules
from stopgrad.data.assemble import PART_NAMES, Found, grouped
from stopgrad.data.decoding.decode import UnreadableImage, read_image
from stopgrad.data.files.ahead import announced
from stopgrad.data.files.caches.file_checks import read_cache, write_cache
from stopgrad.data.files.storage import resolved, stamp_of
from stopgrad.data.finding.folder_index import FolderIndex
from stopgrad.data.parts import held_out_count
from stopgrad.data.settings import DataSettings
from stopgrad.data.skipped import Skipped
from stopgrad.data.splits.holdout import by_permutation, partition_of
from stopgrad.data.splits.partition import PARTS, UNUSED, Partition
from stopgrad.data.workers.parallel import in_parallel


def read_folder(index: FolderIndex, options: DataRules) -> Found:
    """Take the top folders for parts if all are named so, and the folders below the parts for classes."""
    paths = list(index.store.paths)
    known = np.array([os.path.splitext(path)[1].lower() in options.legacy_suffixes for path in paths], bool)
    rows = index.checks.readable[known[index.checks.readable]]
    folders = [paths[row].split("/")[:-1] for row in rows.tolist()]
    tops = [folder[0].lower() if folder else "" for folder in folders]
    named = "train" in tops and set(tops) <= PART_NAMES.keys()
    part = np.array([PART_NAMES[top] if named else "train" for top in tops], str)
    label = np.full(len(paths), -1)
    label[rows], names = grouped(folder[named] if len(folder) > named else None for folder in folders)
    by_part = {name: rows[part == name] for name in PARTS}
    return Found(index.store, index.checks, by_part, label, list(map(printable, names)), index.skipped)


def without_damaged(found: Found, settings: DataSettings) -> Found:
    """Leave out the images that cannot be decoded. Version 0.1 tried all of them before it divided them."""
    store, reading = found.store, settings.reading
    rows = np.concatenate(list(found.rows.values())).tolist()

    def is_damaged(row: int) -> bool:
        try:
            read_image(store.open(row), reading, lambda height, width: 8)
        except UnreadableImage:
            return True
        return False

    key, state = str(resolved(store.place)), hashlib.sha256()
    for row in rows:
        changed = stamp_of(path).modified if (path := store.path(row)) else None
        state.update(repr((row, store.name(row), changed)).encode())
    known = read_cache("damaged", key)
    if str(known.get("state")) != state.hexdigest():
        bad = np.array(
            list(in_parallel(announced(is_damaged, store), rows, "Checking images", settings.workers)), bool
        )
        known = {"state": np.array(state.hexdigest()), "rows": np.array(rows, np.int64)[bad]}
        write_cache("damaged", key, known)
    return replace(
        found,
        rows={name: own[~np.isin(own, known["rows"])] for name, own in found.rows.items()},
        skipped=(*found.skipped, *(Skipped(store.name(row), "damaged") for row in known["rows"].tolist())),
    )


def divide(found: Found, options: DataRules) -> Partition:
    """Use labels only if all training images have one, and a part only if it is labelled like them."""
    rows, notes = {**found.rows, UNUSED: found.rows["train"][:0]}, []
    classes = np.unique(found.label[rows["train"]])
    labelled = len(classes) > 1 and classes[0] >= 0
    for name in ("val", "test"):
        if labelled and not np.isin(found.label[rows[name]], classes).all():
            notes.append(f"{name} is not labelled like train, so some training images replace it")
            rows[UNUSED], rows[name] = np.concatenate([rows[UNUSED], rows[name]]), rows[name][:0]
    if not labelled:
        found = replace(found, label=np.full_like(found.label, -1))
    count = held_out_count(len(rows["train"]), capped=options.capped_holdout)
    return partition_of(found, by_permutation(rows, count), labelled, notes)
