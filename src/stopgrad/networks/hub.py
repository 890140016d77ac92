"""Models of the Hugging Face hub, named ``hf:OWNER/NAME`` or ``hf:OWNER/NAME@REVISION``."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple

import huggingface_hub

from stopgrad._utils.paths import local_input
from stopgrad.errors import UsageError, first_line
from stopgrad.networks.weight_files import DESCRIPTIONS, FILES, INDEXES, shards_of

HUB = "hf:"
"""Prefix for the name of a model on the Hugging Face hub."""
NO_CONNECTION = "no connection to Hugging Face"
_LOG_IN = "log in with `hf auth login`"
_WEIGHTS = (FILES[0], INDEXES[0], FILES[1], INDEXES[1])
"""Of these, the first one that a model has is downloaded."""


class Unreachable(UsageError):
    """A model is neither on this machine nor to be had from the hub."""

    def __init__(self, source: str, reason: str, advice: str = "check the name and the connection") -> None:
        super().__init__(source, reason, advice)
        self.reason = reason

    def __str__(self) -> str:
        return "{}: could not be downloaded ({}); {}".format(*self.args)


class Download(NamedTuple):
    """A model's folder, its licence, the size of its weights, and whether they are here."""

    folder: Path
    licence: str | None
    bytes: int
    done: bool


class _Model(NamedTuple):
    name: str
    revision: str | None

    @classmethod
    def of(cls, source: str) -> "_Model":
        # on Windows, a name that went through `Path` has a backslash
        name, _, revision = source.removeprefix(HUB).replace("\\", "/").partition("@")
        return cls(name, revision or None)

    def fetch(self, file: str, **options: Any) -> Path:
        return Path(huggingface_hub.hf_hub_download(self.name, file, revision=self.revision, **options))

    def size(self, file: str) -> int:
        url = huggingface_hub.hf_hub_url(self.name, file, revision=self.revision)
        return int(huggingface_hub.get_hf_file_metadata(url).size or 0)


def locate(source: str) -> Path:
    """Return the file or folder of some weights. A model of the hub is downloaded to the hub's cache.

    The hub is not asked about a model that is in the cache.

    Raises:
        Unreachable: if the model cannot be had.
    """
    local_input(source)
    return _download(source) if source.startswith(HUB) else Path(source)


def about(source: str, licence: str | None = None) -> Download:
    """Fetch only the small files of a model. A model that is here already needs no connection.

    Unless the ``licence`` is given, it is read from the model card.

    Raises:
        Unreachable: if the model cannot be had.
    """
    model, here = _Model.of(source), _cached(source)
    if here:
        folder, size = here[0].parent, sum(file.stat().st_size for file in here)
    else:
        with downloading(source, model.name):
            folder, files = _described(source)
            size = sum(map(model.size, files))
    if licence is None:
        with suppress(Exception):  # a model needs no card
            card = model.fetch("README.md", local_files_only=bool(here))
            licence = str((huggingface_hub.metadata_load(card) or {})["license"])
    return Download(folder, licence, size, bool(here))


def is_at_hand(source: str) -> bool:
    """Whether weights can be loaded without a connection."""
    return bool(_cached(source)) if source.startswith(HUB) else Path(source).exists()


def cached_file(source: str, file: str) -> str | None:
    """Return the path of a model's file if the hub's cache has it."""
    model = _Model.of(source)
    found = huggingface_hub.try_to_load_from_cache(model.name, file, revision=model.revision)
    return found if isinstance(found, str) else None


@contextmanager
def downloading(source: str, model: str) -> Iterator[None]:
    """While open, turn a failed download of ``OWNER/NAME`` into `Unreachable`, with its cause and advice."""
    try:
        yield
    except UsageError:
        raise
    except Exception as error:  # the libraries that connect may raise any error
        raise Unreachable(source, *_explained(error, model)) from None


def _explained(error: Exception, model: str) -> tuple[str, str]:
    from huggingface_hub import errors

    page = f"https://huggingface.co/{model}"
    if isinstance(error, errors.LocalEntryNotFoundError) and isinstance(error.__cause__, Exception):
        error = error.__cause__
    if isinstance(error, errors.GatedRepoError):
        return "the model is gated", f"ask for access at {page}, then {_LOG_IN}"
    if isinstance(error, errors.RevisionNotFoundError):
        return "no such revision", f"after @, give a branch, tag or commit of {page}"
    if isinstance(error, errors.RepositoryNotFoundError):
        return "no such model", f"check the name, or {_LOG_IN} if it is private"
    if isinstance(error, errors.HFValidationError):
        return "not a valid name", "write hf:OWNER/NAME or hf:OWNER/NAME@REVISION"
    if isinstance(error, errors.HfHubHTTPError):
        status = error.response.status_code
        busy = status == 429 or status >= 500
        return f"the hub answered {status}", "try again later" if busy else f"check the name, or {_LOG_IN}"
    if isinstance(error, errors.OfflineModeIsEnabled):
        return NO_CONNECTION, "unset HF_HUB_OFFLINE, or give a folder with the weights"
    of_client = type(error).__module__.startswith(("http", "requests", "urllib"))
    if of_client or isinstance(error, ConnectionError | TimeoutError | errors.LocalEntryNotFoundError):
        return NO_CONNECTION, "check the connection, or give a folder with the weights"
    if isinstance(error, OSError):
        return first_line(error), "set HF_HOME to a folder that you can write to and that has room"
    return first_line(error), "download the weights and give their folder"


@cache
def _download(source: str) -> Path:
    if here := _cached(source):
        return here[0].parent
    model = _Model.of(source)
    with downloading(source, model.name):
        folder, files = _described(source)
        for file in files:
            model.fetch(file)
    return folder


def _described(source: str) -> tuple[Path, list[str]]:
    """Download the descriptions of a model. Return their folder, and the names of the weight files."""
    model = _Model.of(source)
    # the size is asked first, because a download would wait for a connection
    weights = next((name for name in _WEIGHTS if _exists(model.size, name)), None)
    if weights is None or not _exists(model.size, DESCRIPTIONS[0]):
        lacks = f"neither {' nor '.join(FILES)}" if weights is None else f"no {DESCRIPTIONS[0]}"
        raise Unreachable(
            source, f"it has {lacks}", "check the name, or download the weights and give their file"
        )
    folder = model.fetch(DESCRIPTIONS[0]).parent
    _exists(model.fetch, DESCRIPTIONS[1])
    return folder, [file.name for file in shards_of(model.fetch(weights))] if weights in INDEXES else [
        weights
    ]


def _exists(ask: Callable[[str], object], file: str) -> bool:
    from huggingface_hub import errors

    try:
        ask(file)
    except (errors.HfHubHTTPError, errors.EntryNotFoundError) as error:
        answer: Any = error.__cause__ if isinstance(error, errors.LocalEntryNotFoundError) else error
        # Mirrors of the hub answer with a bare 404. After any other failure, the file may well exist.
        bare = type(answer) is errors.HfHubHTTPError and answer.response.status_code == 404
        if not (bare or isinstance(answer, errors.EntryNotFoundError)):
            raise
        return False
    return True


def _cached(source: str) -> list[Path]:
    """Return the weight files of a model if the hub's cache has all that `locate` would download."""
    model = _Model.of(source)
    find = partial(huggingface_hub.try_to_load_from_cache, model.name, revision=model.revision)
    try:  # each is a path, a mark that the model has no such file, or None if that is not known
        config, processor, *weights = map(find, (*DESCRIPTIONS, *_WEIGHTS))
    except ValueError:  # not a valid name
        return []
    # timm describes its preprocessing in config.json
    if not isinstance(config, str) or not (processor or b'"pretrained_cfg"' in Path(config).read_bytes()):
        return []
    files = next((shards_of(Path(file)) for file in weights if isinstance(file, str)), [])
    return files if all(file.is_file() for file in files) else []
