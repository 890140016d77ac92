"""The saved vectors for an output in a bucket.

The work is done in the user's cache. The records are uploaded beside the output, as on a disk, so that
another machine can update it.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from stopgrad._utils.progress import phase
from stopgrad.data.sources.buckets.clients import Object
from stopgrad.data.sources.receipts import _back_up
from stopgrad.data.sources.storage import Place, Url, check_writable
from stopgrad.embedding.output_cache import AGAIN, OutputCache
from stopgrad.embedding.vector_store import Records
from stopgrad.errors import FileGone, ReadFailure


class Uploaded(OutputCache):
    """`OutputCache` for ``url``. While it is locked, ``out`` is a copy of the earlier output."""

    def __init__(self, url: Url) -> None:
        super().__init__(url.in_cache())
        self.url, self.name = url, str(url)
        self._beside = url.with_name(self.folder.name)
        self._copied: Object | None = None
        self._earlier_record: str | None = None

    @contextmanager
    def locked(self) -> Iterator[None]:
        """While open, other commands with this cache wait. `ReadFailure` if the bucket cannot be written."""
        with super().locked():
            check_writable(self.url)
            try:
                with self._writing():
                    self._download()
                yield
            finally:
                self.out.unlink(missing_ok=True)

    def _download(self) -> None:
        """Bring the copy of the output, and its records, up to date."""
        try:
            if self.url.find() == self._copied:
                return
            with phase("Downloading the earlier vectors", kept=False):
                self._copied = self.url.download(self.out)
        except FileGone:
            self.out.unlink(missing_ok=True)
            return
        record = self._record(self.out)
        with suppress(FileGone):
            (self._beside / record.name).download(record)
            self._earlier_record = record.name

    def _why_to_keep(self, new: Path, records: Records, backup: bool) -> str | None:
        self._download()  # another machine may have written it meanwhile
        return super()._why_to_keep(new, records, backup)

    def _replace(self, new: Path, keep: bool) -> None:
        record = self._record(new)
        (self._beside / record.name).upload(record)
        if keep:
            self.backup = _back_up(self.url)
        self.url.upload(new)
        new.unlink()
        if not keep and self._earlier_record and self._earlier_record != record.name:
            self._delete(self._earlier_record)

    def _delete(self, name: str) -> None:
        with suppress(ReadFailure):  # many users may write, but not delete
            (self._beside / name).unlink()

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            with super()._writing():
                yield
        except ReadFailure as error:
            if self.store:
                raise ReadFailure(f"{error}; {AGAIN}") from error
            raise


def cache_for(out: Place) -> OutputCache:
    """Return the saved vectors for an output on a disk or in a bucket."""
    return Uploaded(out) if isinstance(out, Url) else OutputCache(out)
