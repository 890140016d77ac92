"""Many trials in one compressed file.

A pack has one line of JSON for each trial, ``{"name": NAME, "trial": CONTENT}``, where CONTENT is that of the
file ``NAME.json``. It is never changed once it is written, so new trials add little to a repository, and
processes that pack at the same time cannot lose each other's trials.
"""

import hashlib
import json
import lzma
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from stopgrad._utils.files import whole_file
from stopgrad.errors import UsageError

FOLDER = "packs"
SUFFIX = ".jsonl.xz"
TEXT_BYTES = 4 * 2**20
"""A pack ends with the line that takes its text beyond this size. Several are unpacked at the same time."""
_FILTERS = [{"id": lzma.FILTER_LZMA2, "preset": 6 | lzma.PRESET_EXTREME, "pb": 0}]  # text has no alignment


def write(store: Path, trials: Mapping[str, Mapping[str, Any]]) -> None:
    """Add packs with these trials, name -> content, to the folder of a store. Each is written atomically."""
    # Similar trials compress better side by side.
    ordered = sorted(trials, key=lambda name: (json.dumps(trials[name]["spec"], sort_keys=True), name))
    text = bytearray()
    for name in ordered:
        text += json.dumps({"name": name, "trial": trials[name]}, separators=(",", ":")).encode() + b"\n"
        if len(text) > TEXT_BYTES or name == ordered[-1]:
            with whole_file(store / FOLDER / (hashlib.sha256(text).hexdigest()[:16] + SUFFIX)) as temporary:
                temporary.write_bytes(lzma.compress(text, filters=_FILTERS))
            text.clear()


def read(store: Path) -> Iterator[tuple[Path, str, dict[str, Any]]]:
    """Yield the pack, the name and the content of each packed trial of a store.

    Raises:
        UsageError: if a pack is damaged.
    """
    paths = sorted((store / FOLDER).glob(f"[!.]*{SUFFIX}"))  # temporary files begin with a dot
    with ThreadPoolExecutor(2) as threads:  # lzma releases the GIL, so it works while lines are parsed
        texts = [threads.submit(lambda path: lzma.decompress(path.read_bytes()), path) for path in paths]
        for path in paths:
            try:
                for line in texts.pop(0).result().splitlines():
                    entry = json.loads(line)
                    yield path, entry["name"], entry["trial"]
            except OSError as error:
                raise UsageError(f"{path}: cannot be read: {error.strerror}") from None
            except (lzma.LZMAError, ValueError, TypeError, KeyError):
                raise UsageError(
                    f"{path}: not a pack of trials; restore it, or delete it to have its trials run again"
                ) from None
