"""Recognise the tables of classes and the pictures that release 0.4 wrote, which have no receipts."""

import hashlib
import os
from collections.abc import Callable, Iterable
from pathlib import Path


def is_listed(table: Path, labels: str, listing: Path, picture_of: Callable[[Path], bytes]) -> bool:
    """Whether a run's ``listing`` has the hash of a table, beside that of one of the table's images."""
    digest = hashlib.sha256(os.fsencode(f"{labels}/{table.name}/") + table.read_bytes()).hexdigest().encode()
    if digest not in (lines := listing.read_bytes()):
        return False
    picture = picture_of(table)
    return bool(picture) and digest + b" " + picture in lines


def is_marked(content: bytes, names: Iterable[str]) -> bool:
    """Whether a picture ends with the hash of its content and one of these names, ``TABLE/PICTURE``."""
    picture, _, mark = content.rpartition(b"<!-- stopgrad ")
    digests = (hashlib.sha256(os.fsencode(name) + picture).hexdigest() for name in names)
    return any(mark == f"{digest} -->\n".encode() for digest in digests)
