"""Find and read the official archives of data sets. Nothing is ever unpacked to disk."""

import tarfile
import zipfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from stopgrad.data.decoding.failures import (
    raise_if_machine,
)
from stopgrad.data.settings import DataSettings
from stopgrad.errors import UsageError


@dataclass(frozen=True)
class Official:
    """An archive as published by its authors: one file that contains one top folder."""

    name: str
    folder: str
    archive: str
    url: str
    md5: str
    #: a file by which the top folder is recognised; its path is relative to that folder
    sign: str


def locate(official: Official, settings: DataSettings) -> Path:
    """Find the archive, or the folder unpacked from it: ``settings.dir`` itself, or in ``settings.dir``.

    Raises:
        UsageError: if it is missing and ``settings.download`` is not set, or if the download fails.
    """
    base = settings.dir
    if base is None:
        raise UsageError(f"data {official.name}: needs --data-dir, the folder with {official.archive}")
    for place in (base, base / official.folder, base / official.archive):
        if place.is_file() or (place / official.sign).is_file():
            return place
    if settings.download:
        return _download(official, base)
    raise UsageError(
        f"data {official.name}: neither {official.archive} nor {official.folder}/ is in {base}; add "
        f"--download, or download it yourself from {official.url}"
    )


def _download(official: Official, base: Path) -> Path:
    from torchvision.datasets.utils import download_url

    try:
        download_url(official.url, str(base), official.archive, official.md5)
    # from urllib, ssl, sockets, or torchvision's own RuntimeError: the advice is the same for all
    except Exception as error:
        raise UsageError(
            f"data {official.name}: download failed ({_first_line(error)}); "
            f"download {official.url} yourself and put {official.archive} into {base}"
        ) from error
    return base / official.archive


@contextmanager
def damage_is_usage(official: Official, path: Path) -> Iterator[None]:
    """Turn any exception from a damaged archive into a one-line ``UsageError`` that names the archive."""
    try:
        yield
    except UsageError as error:
        raise UsageError(f"data {official.name}: {path}: {error}") from error
    # damaged tar, gzip, zip, pickle and text files raise exceptions of many kinds
    except Exception as error:
        if not isinstance(error, FileNotFoundError):  # an unpacked archive may lack a file
            raise_if_machine(error, path)
        raise UsageError(
            f"data {official.name}: {path} is damaged or not readable ({_first_line(error)}); "
            f"download it again from {official.url}"
        ) from error


def _first_line(error: Exception) -> str:
    return (str(error).strip().splitlines() or [type(error).__name__])[0]


def members(official: Official, path: Path, wanted: set[str]) -> Iterator[tuple[str, IO[bytes], int]]:
    """Yield name, stream and size of each wanted file in an archive or folder.

    Names are relative to the top folder. A tar file is read once, in its order and only as far as needed.

    Raises:
        UsageError: at the end, if a file is missing.
    """
    missing = set(wanted)
    if path.is_dir():
        for name in sorted(name for name in wanted if (path / name).is_file()):
            missing.discard(name)
            with open(path / name, "rb") as stream:
                yield name, stream, (path / name).stat().st_size
    else:
        with tarfile.open(path, "r:*") as tar:
            while missing and (member := tar.next()) is not None:
                name = member.name.removeprefix("./").removeprefix(f"{official.folder}/")
                content = tar.extractfile(member) if member.isfile() and name in missing else None
                if content is not None:
                    missing.discard(name)
                    yield name, content, member.size
    if missing:
        raise UsageError(f"does not contain {', '.join(sorted(missing))}")


@contextmanager
def open_files(official: Official, path: Path) -> Iterator[tuple[list[str], Callable[[str], bytes]]]:
    """Yield the file names in a zip or folder (relative to the top folder), and a function to read a file."""
    if path.is_dir():
        names = [file.relative_to(path).as_posix() for file in path.rglob("*") if file.is_file()]
        yield sorted(names), lambda name: (path / name).read_bytes()
        return
    with zipfile.ZipFile(path) as packed:
        top = f"{official.folder}/"
        names = [
            name.removeprefix(top) for name in packed.namelist() if name.startswith(top) and name[-1] != "/"
        ]
        yield sorted(names), lambda name: packed.read(top + name)
