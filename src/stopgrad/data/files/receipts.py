"""Replace an output only if it is ours, and keep any other file under a new name.

The receipt of a file is the hidden file ``.NAME.sha256`` beside it. Its first line is the SHA-256 of what was
written. The rest is the *origin*, in which the writer may say what the file was made from.
"""

import itertools
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from stopgrad.data.files.storage import Place, Url, file_digest, stamp_of, whole_output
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

    def write(self, digest: bytes, origin: bytes) -> None:
        """Record that the file with this `file_digest` is ours."""
        with whole_output(self.place) as temporary:
            temporary.write_bytes(receipt_of(digest, origin))

    def replace(
        self, write: Callable[[Path], object], origin: bytes = b"", keep: Callable[[], bool] | None = None
    ) -> str | None:
        """Replace the file by what ``write`` puts at a path, whole or not at all.

        An earlier file is kept if ``keep`` says so, and by default unless it is a table or a map of ours.
        Return its new name.
        """
        kept = None
        try:
            with whole_output(self.file) as temporary:
                write(temporary)
                digest = file_digest(temporary)
                has_content = self.file.is_file() and stamp_of(self.file).size
                if has_content and (keep or self.is_foreign_or_vectors)():
                    kept = _back_up(self.file)
        except OSError:
            with suppress(OSError):  # through a link, an edit of the file would change its backup too
                if kept is not None and os.path.samefile(kept, str(self.file)):
                    os.unlink(kept)
            raise
        self.write(digest, origin)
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


def _back_up(file: Place) -> str:
    """Give a file that is about to be replaced a second, free name, and return that."""
    names = (f"{file}.bak{number or ''}" for number in itertools.count())
    if isinstance(file, Url):
        file.copy(Url(kept := next(name for name in names if not Url(name).is_file())))
        return kept
    kept = next(name for name in names if not os.path.lexists(name))
    with suppress(OSError):  # a link needs no space, but not every disk has links
        if file.lstat().st_nlink == 1 and not file.is_symlink():
            os.link(file, kept)
            return kept
    shutil.copy2(file, kept)
    return kept
