"""The URL of an object or of a folder in a bucket."""

import hashlib
import posixpath
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from stopgrad._utils.files import whole_file
from stopgrad.data.files.buckets.clients import Object, client_for
from stopgrad.data.files.buckets.reading import BLOCK, RUN, ObjectFile
from stopgrad.data.files.caches.downloads import bucket_folder
from stopgrad.errors import FileGone


@dataclass(frozen=True)
class Url:
    """A URL with the methods of `Path` that we need. They ask the server, and may raise `ReadFailure`.

    It is no `os.PathLike`, so that it cannot be taken for a local folder such as ``s3:``.
    """

    text: str

    def __str__(self) -> str:
        return self.text

    def __truediv__(self, below: str | Path) -> "Url":
        return Url(f"{self.text}/{below if isinstance(below, str) else below.as_posix()}")

    @property
    def name(self) -> str:
        """The last part."""
        return self.text.rpartition("/")[2]

    @property
    def stem(self) -> str:
        """The name without its suffix."""
        return self.name.removesuffix(self.suffix)

    @property
    def suffix(self) -> str:
        """The end of the name, from its last dot. A bucket has none."""
        return "" if self.parent == self else posixpath.splitext(self.name)[1]

    @property
    def parent(self) -> "Url":
        """The folder. That of a bucket is the bucket."""
        return self if self.text.count("/") == 2 else Url(self.text.rpartition("/")[0])

    def with_name(self, name: str) -> "Url":
        """Return a URL in the same folder."""
        return self.parent / name

    def find(self) -> Object:
        """Return the present state of the object; `FileGone` if there is none."""
        return client_for(self.text).find(self.text)

    def is_file(self) -> bool:
        """Whether this is an object."""
        try:
            self.find()
        except FileGone:
            return False
        return True

    def is_dir(self) -> bool:
        """Whether any object lies below it."""
        return any(client_for(self.text).pages(f"{self.text}/"))

    def exists(self) -> bool:
        """Whether this is an object or a folder."""
        return self.is_file() or self.is_dir()

    def read_bytes(self) -> bytes:
        """Return the content, from the cache if it has not changed."""
        return ObjectFile(self.find()).readall()

    def in_cache(self) -> Path:
        """Return a path in the cache for a copy. It keeps the folder's name, which may be a channel."""
        above = hashlib.sha256(f"{self.parent.parent} {self.text.count('/')}".encode()).hexdigest()[:32]
        return bucket_folder() / above / Path(self.parent.name).name / Path(self.name).name

    def download(self, file: Path) -> Object:
        """Copy the object to a file, whole or not at all. Return the state that was copied."""
        source = self.find()
        read = partial(client_for(self.text).read, source)
        with whole_file(file) as temporary, temporary.open("wb") as copy:
            for start in range(0, source.size, RUN * BLOCK):
                copy.write(read(start, min(source.size, start + RUN * BLOCK)))
        return source

    def upload(self, file: Path) -> None:
        """Replace the object by a file, whole or not at all."""
        client_for(self.text).upload(file, self.text)

    def copy(self, to: "Url") -> None:
        """Copy the object within its bucket."""
        client_for(self.text).copy(self.text, to.text)

    def unlink(self) -> None:
        """Delete the object."""
        client_for(self.text).delete(self.text)
