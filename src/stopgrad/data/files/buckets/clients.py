"""The requests to a bucket. The libraries behind fsspec find the credentials; this package never has them."""

import hashlib
import os
import sys
import threading
from collections.abc import Iterator, Mapping
from datetime import datetime
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NamedTuple

from stopgrad._utils.extras import require
from stopgrad.data.files.buckets.retries import retried
from stopgrad.errors import FileGone, MissingExtra, ReadFailure

LIBRARIES = {"s3": "s3fs", "gs": "gcsfs", "gcs": "gcsfs", "az": "adlfs", "abfs": "adlfs", "abfss": "adlfs"}
"""The library for each scheme."""
CONNECTIONS = 32
"""Number of requests that a process makes at once."""


class Object(NamedTuple):
    """One state of an object.

    ``version`` is its time of modification in nanoseconds. Servers tell only the seconds, so the last nine
    digits are a hash of the ETag.
    """

    url: str
    size: int
    version: int


class Client:
    """Any file system of fsspec. Its methods raise the errors of `retried`."""

    def __init__(self, scheme: str, **options: Any) -> None:
        self._files = require("fsspec", "buckets").filesystem(
            scheme, skip_instance_cache=True, use_listings_cache=False, **options
        )

    def pages(self, prefix: str) -> Iterator[list[Object]]:
        """Yield the objects whose URL begins with ``prefix``, some at a time."""
        folders = [prefix.rpartition("/")[0]]
        while folders:
            folder, page = folders.pop(), []
            try:
                entries = retried("list", folder, partial(self._files.ls, folder, detail=True))
            except FileGone:
                continue
            own_name = self._files._strip_protocol(folder).strip("/")
            for entry in entries:
                name = entry["name"].strip("/")
                url = f"{folder}/{name.rpartition('/')[2]}"
                if name == own_name or not url.startswith(prefix):
                    continue
                if entry["type"] == "directory":
                    folders.append(url)
                else:
                    page.append(Object(url, int(entry["size"]), _version(entry)))
            yield page

    def find(self, url: str) -> Object:
        """Return the present state of an object."""
        return retried("read", url, partial(self._find, url))

    def read(self, source: Object, start: int, stop: int) -> bytes:
        """Return a range of an object's bytes; `ReadFailure` if it is no longer in this state."""

        def attempt() -> bytes:
            content, unchanged = self._read(source, start, stop)
            if not unchanged:
                raise ReadFailure(f"{source.url}: changed while it was read; try again")
            if len(content) != stop - start:
                raise EOFError
            return content

        return retried("read", source.url, attempt)

    def upload(self, file: Path, url: str) -> None:
        """Write an object, whole or not at all."""
        retried("write", url, partial(self._files.put_file, str(file), url))

    def copy(self, url: str, to: str) -> None:
        """Copy an object on the server."""
        retried("write", to, partial(self._files.cp_file, url, to))

    def delete(self, url: str) -> None:
        """Delete one object."""
        retried("delete", url, partial(self._files.rm_file, url))

    def _find(self, url: str) -> Object:
        entry = self._files.info(url)
        if entry["type"] == "directory":
            raise FileNotFoundError
        return Object(url, int(entry["size"]), _version(entry))

    def _read(self, source: Object, start: int, stop: int) -> tuple[bytes, bool]:
        content = self._files.cat_file(source.url, start=start, end=stop)
        return content, self._find(source.url) == source


class S3Client(Client):
    """S3, with fewer requests: a page holds objects of any folders, and a read tells what it has read.

    The listing of s3fs would keep all pages in memory, and lose them if one fails.
    """

    def __init__(self) -> None:
        configured = require("fsspec.config", "buckets").conf.get("s3", {}).get("config_kwargs", {})
        # `retried` repeats requests. With the full repeats of both libraries, an error would take minutes.
        options = {"max_pool_connections": 2 * CONNECTIONS, "retries": {"total_max_attempts": 2}}
        super().__init__("s3", config_kwargs=options | configured)
        self._files.retries = 1
        self._files.connect()

    def pages(self, prefix: str) -> Iterator[list[Object]]:
        """Yield the objects whose URL begins with ``prefix``, a thousand at a time."""
        bucket, key = _bucket_and_key(prefix)
        request = partial(self._files.call_s3, "list_objects_v2", Bucket=bucket, Prefix=key)
        while True:
            page = retried("list", prefix, request)
            entries = [entry for entry in page.get("Contents", ()) if not entry["Key"].endswith("/")]
            yield [Object(f"s3://{bucket}/{one['Key']}", one["Size"], _version(one)) for one in entries]
            if not page.get("IsTruncated"):
                return
            request = partial(request, ContinuationToken=page["NextContinuationToken"])

    def _find(self, url: str) -> Object:
        bucket, key = _bucket_and_key(url)
        if not key:
            raise FileNotFoundError
        head = self._files.call_s3("head_object", Bucket=bucket, Key=key)
        return Object(url, head["ContentLength"], _version(head))

    def _read(self, source: Object, start: int, stop: int) -> tuple[bytes, bool]:
        bucket, key = _bucket_and_key(source.url)
        answer = self._files.call_s3("get_object", Bucket=bucket, Key=key, Range=f"bytes={start}-{stop - 1}")

        async def body() -> bytes:
            try:
                return bytes(await answer["Body"].read())
            finally:
                answer["Body"].close()

        content = require("fsspec.asyn", "buckets").sync(self._files.loop, body)
        # only the ETag counts: a listing and a header may round the time differently
        return content, _version(answer) % 10**9 == source.version % 10**9


_clients: dict[tuple[object, ...], Client] = {}
"""Those of a parent process stay here unused: closing them would disturb its connections."""
_locks: dict[int, threading.Lock] = {}


def client_for(url: str) -> Client:
    """Return this process's client for a URL; `MissingExtra` if its library is not installed."""
    scheme, _, rest = url.partition("://")
    key = (os.getpid(), scheme, rest.partition("/")[0])
    with _locks.setdefault(os.getpid(), threading.Lock()):
        if key not in _clients:
            if find_spec(library := LIBRARIES[scheme]) is None:
                raise MissingExtra(f"{library} is not installed: pip install {library}")
            _clients[key] = retried("reach", url, partial(_connect, scheme, url))
        return _clients[key]


def disconnect() -> None:
    """Drop this process's clients, so that the next request looks for credentials again."""
    with _locks.setdefault(os.getpid(), threading.Lock()):
        for key in [key for key in _clients if key[0] == os.getpid()]:
            del _clients[key]


def _connect(scheme: str, url: str) -> Client:
    if scheme == "s3":
        return S3Client()
    kind = require("fsspec", "buckets").get_filesystem_class(scheme)
    return Client(scheme, **kind._get_kwargs_from_urls(url))  # Azure's URLs may name the account


def _bucket_and_key(url: str) -> tuple[str, str]:
    bucket, _, key = url.removeprefix("s3://").partition("/")
    return bucket, key


def _version(entry: Mapping[str, Any]) -> int:
    """Return `Object.version` from what one of the libraries says about an object."""
    when = next((entry[key] for key in ("LastModified", "last_modified", "mtime") if entry.get(key)), 0)
    seconds = when.timestamp() if isinstance(when, datetime) else when
    tag = str(entry.get("ETag") or entry.get("etag") or seconds).strip('"')
    return int(seconds) * 10**9 + int.from_bytes(hashlib.sha256(tag.encode()).digest()) % 10**9


def _forget_event_loop() -> None:
    """Older versions of fsspec would wait forever for the loop's thread, which a forked process lacks."""
    if reset := getattr(sys.modules.get("fsspec.asyn"), "reset_lock", None):
        reset()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_event_loop)
