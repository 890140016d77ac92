"""The objects below a prefix. While a listing exists, their sizes and versions cost no request."""

import weakref
from array import array
from bisect import bisect_left
from collections.abc import Iterator
from itertools import pairwise
from typing import Any

import numpy as np

from stopgrad._utils.progress import phase
from stopgrad.data.files.blobs import Texts
from stopgrad.data.files.buckets.clients import Object, client_for

_listings: list[weakref.ref["Listing"]] = []
"""The latest comes first."""


class Listing:
    """N objects: their sorted ``names`` without the ``prefix``, and ``size`` and ``version``, int64 (N,).

    A store holds the listing of its files, and so takes it along to other processes.
    """

    def __init__(self, prefix: str) -> None:
        size, version = array("q"), array("q")

        def names() -> Iterator[str]:
            with phase("Listing the bucket", kept=False) as going:
                for page in client_for(prefix).pages(prefix):
                    size.extend(one.size for one in page)
                    version.extend(one.version for one in page)
                    yield from (one.url.removeprefix(prefix) for one in page)
                    going.advance(len(page))

        self.prefix, self.names = prefix, Texts(names())
        self.size, self.version = np.array(size, np.int64), np.array(version, np.int64)
        if any(first > second for first, second in pairwise(self.names)):
            order = sorted(range(len(self.names)), key=self.names.__getitem__)
            self.names = Texts(map(self.names.__getitem__, order))
            self.size, self.version = self.size[order], self.version[order]
        self._announce()

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state)
        self._announce()

    def get(self, url: str) -> Object | None:
        """Return an object as it was listed, or None."""
        name = url.removeprefix(self.prefix)
        row = bisect_left(self.names, name)
        if row == len(self.names) or self.names[row] != name:
            return None
        return Object(url, int(self.size[row]), int(self.version[row]))

    def names_in(self, folder: str) -> Iterator[str]:
        """Yield the names of the objects directly in a folder, whose URL ends with a slash."""
        start = folder.removeprefix(self.prefix)
        for row in range(bisect_left(self.names, start), len(self.names)):
            if not self.names[row].startswith(start):
                return
            if "/" not in (name := self.names[row].removeprefix(start)):
                yield name

    def _announce(self) -> None:
        _listings[:] = [weakref.ref(self), *(other for other in _listings if other() is not None)]


def listed(url: str) -> Object | None:
    """Return an object as the latest listing of its folder has it; None if there is none, or it lacks it."""
    return None if (listing := listing_of(url)) is None else listing.get(url)


def listing_of(url: str) -> Listing | None:
    """Return the latest listing that covers a URL."""
    for reference in _listings:
        if (listing := reference()) is not None and url.startswith(listing.prefix):
            return listing
    return None
