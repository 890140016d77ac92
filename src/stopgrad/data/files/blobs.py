"""Store millions of strings or files in two tensors.

One Python object for each would take a hundred bytes, and a worker process that reads it would copy its
memory page. Tensors are shared with forked workers directly, and with spawned ones through PyTorch's shared
memory.
"""

import os
from array import array
from collections.abc import Iterable, Iterator
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray

Columns = dict[str, NDArray[Any]]


class Blobs:
    """N byte strings, stored one after the other: ``data`` uint8, ``ends`` int64 (N,)."""

    def __init__(self, pieces: Iterable[bytes] = ()) -> None:
        data, ends = bytearray(), array("q")
        for piece in pieces:
            data += piece
            ends.append(len(data))
        self.hold(np.array(data, dtype=np.uint8), np.array(ends, dtype=np.int64))

    def hold(self, data: NDArray[np.uint8], ends: NDArray[np.int64]) -> None:
        """Replace the content by these arrays."""
        self.data, self.ends = torch.from_numpy(data), torch.from_numpy(ends)
        # Views are indexed many times faster. They are of the arrays, since sharing moves a tensor's memory.
        self._data, self._ends = data.data, ends.data

    def __getstate__(self) -> tuple[torch.Tensor, torch.Tensor]:
        return self.data, self.ends

    def __setstate__(self, state: tuple[torch.Tensor, torch.Tensor]) -> None:
        self.hold(state[0].numpy(), state[1].numpy())

    def __len__(self) -> int:
        return len(self._ends)

    def __getitem__(self, i: int) -> bytes:
        ends = self._ends
        i = range(len(ends))[i]
        return self._data[ends[i - 1] if i else 0 : ends[i]].tobytes()

    def __iter__(self) -> Iterator[bytes]:
        """Iterate over all pieces, faster than by indexing."""
        data, start = self.data.numpy().tobytes(), 0
        for end in self.ends.tolist():
            yield data[start:end]
            start = end


class Texts:
    """N strings. File names that are not UTF-8 are returned unchanged."""

    def __init__(self, texts: Iterable[str] = ()) -> None:
        self._blobs = Blobs(os.fsencode(text) for text in texts)

    def __len__(self) -> int:
        return len(self._blobs)

    def __getitem__(self, i: int) -> str:
        return os.fsdecode(self._blobs[i])

    def __iter__(self) -> Iterator[str]:
        return map(os.fsdecode, self._blobs)

    def columns(self, name: str) -> Columns:
        """Return the strings as two arrays, for a file and for :meth:`of_columns`.

        One array of strings would need the length of the longest for each.
        """
        return {f"{name}.data": self._blobs.data.numpy(), f"{name}.ends": self._blobs.ends.numpy()}

    @classmethod
    def of_columns(cls, columns: Columns, name: str) -> "Texts":
        """Restore the strings from the arrays of :meth:`columns`."""
        texts = cls()
        texts._blobs.hold(columns[f"{name}.data"], columns[f"{name}.ends"])
        return texts
