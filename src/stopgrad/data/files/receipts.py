"""Replace an output only if it is ours, and keep any other file under a new name.

The receipt of a file is the hidden file ``.NAME.sha256`` beside it. Its first line is the SHA-256 of what was
written. The rest is the *origin*, in which the writer may say what the file was made from.
"""

import itertools
import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from stopgrad.data.files.storage import Place, Url, file_digest, stamp_of, whole_output
from stopgrad.data.files.swap import Ours, swapping, version
from stopgrad.errors import ReadFailure

NOT_OURS = "was written or changed by something else"
VECTORS = b"vectors "
"""How the origin of a file of `embed` begins."""


class Receipt:
    """The receipt of a ``file`` on a disk or in a bucket."""

    def __init__(self, file: Place) -> None:
        self.file, self.place = file, file.with_name(f".{file.name}.sha256")

    def origin(self, copy: Path | None = None) -> bytes | None:
        """Return the origin; None unless the file, or this ``copy`` of it, is exactly as it was written."""
        file = copy or self.file
        if not (self.place.is_file() and file.is_file()):
            return None
        digest, _, origin = self.place.read_bytes().partition(b"\n")
        return origin if digest == file_digest(file).hex().encode() else None

    def replace(
        self, write: Callable[[Path], object], origin: bytes = b"", keep: Callable[[], bool] | None = None
    ) -> str | None:
        """Replace the file by what ``write`` puts at a path, whole or not at all.

        An earlier file is kept if ``keep`` says so, and by default unless it is a table or a map of ours.
        Return its new name.
        """
        if isinstance(file := self.file, Url):
            return self._upload(file, write, origin, keep or self.is_foreign_or_vectors)
        with swapping([file]) as swap:
            write_staged(new := swap.replace(file, ours := Ours()), write, file)
            receipt = swap.replace(place := Path(str(self.place)), Receipt(place).ours(is_sidecar=True))
            write_staged(receipt, partial(Path.write_bytes, data=receipt_of(file_digest(new), origin)), place)
            ours |= self.ours(keep=keep)
            return next((str(file.with_name(kept.name)) for kept in swap.commit(file).values()), None)

    def ours(self, is_sidecar: bool = False, keep: Callable[[], bool] | None = None) -> Ours:
        """Return what a `Swap` may delete: a sidecar, an empty file, or one that there is no need to keep."""
        if not os.path.lexists(file := Path(str(self.file))):
            return {}
        then = version(file)
        return {".": then} if is_sidecar or not then[0] or not (keep or self.is_foreign_or_vectors)() else {}

    def _upload(
        self, file: Url, write: Callable[[Path], object], origin: bytes, keep: Callable[[], bool]
    ) -> str | None:
        kept, names = None, (f"{file}.bak{number or ''}" for number in itertools.count())
        with whole_output(file) as temporary:
            write(temporary)
            receipt = receipt_of(file_digest(temporary), origin)
            if file.is_file() and stamp_of(file).size and keep():
                file.copy(Url(kept := next(name for name in names if not Url(name).is_file())))
        with whole_output(self.place) as temporary:
            temporary.write_bytes(receipt)
        return kept

    def remove(self, is_ours: bool) -> bool:
        """Remove the receipt, and the outdated file too if it ``is_ours``. Return whether that is gone."""
        is_gone = False
        with suppress(OSError, ReadFailure):  # many users of a bucket may write, but not delete
            if is_ours:
                self.file.unlink()
                is_gone = True
            if self.place.is_file():
                self.place.unlink()
        return is_gone

    def is_foreign_or_vectors(self) -> bool:
        """Whether the file must be kept when a table or a map takes its place."""
        origin = self.origin()
        return origin is None or origin.startswith(VECTORS)


def receipt_of(digest: bytes, origin: bytes) -> bytes:
    """Return the content of the receipt for a file with this `file_digest`."""
    return digest.hex().encode() + (origin and b"\n" + origin)


def write_staged(new: Path, write: Callable[[Path], object], place: Place) -> None:
    """Let ``write`` make the ``new`` file of a place, and put it on the disk. An error names the place."""
    try:
        write(new)
        with new.open("rb+") as file:
            os.fsync(file.fileno())
    except OSError as error:
        error.filename = error.errno and str(place)
        raise
