"""What a model of the Hugging Face hub would cost, before its weights are downloaded."""

from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from stopgrad.errors import UsageError, first_line, require
from stopgrad.networks.weight_files import DESCRIPTIONS, FILES, HUB, cached


class Unreachable(UsageError):
    """A model is neither on this machine nor to be had from the hub."""

    def __init__(self, source: str, reason: str) -> None:
        super().__init__(f"{source}: could not be downloaded ({reason}); check the name and the connection")
        self.reason = reason


class Download(NamedTuple):
    """A model's folder, its licence, the size of its weights, and whether they are here."""

    folder: Path
    licence: str | None
    bytes: int
    done: bool


def about(source: str, licence: str | None = None) -> Download:
    """Fetch only the small files of ``hf:OWNER/NAME``. A model that is here already needs no connection.

    Unless the ``licence`` is given, it is read from the model card.

    Raises:
        Unreachable: if the model cannot be had.
    """
    hub, errors = require("huggingface_hub", "vision"), require("huggingface_hub.errors", "vision")
    model, here, size = source.removeprefix(HUB), cached(source), None
    if here is not None:
        folder, size = here.parent, here.stat().st_size
    else:
        try:
            for name in FILES:  # asked first, because a download would wait for a connection
                with suppress(errors.EntryNotFoundError):
                    size = size or hub.get_hf_file_metadata(hub.hf_hub_url(model, name)).size
            folder = Path(hub.hf_hub_download(model, DESCRIPTIONS[0])).parent
            with suppress(errors.EntryNotFoundError):
                hub.hf_hub_download(model, DESCRIPTIONS[1])
        except (errors.HfHubHTTPError, errors.HFValidationError) as error:
            raise Unreachable(source, first_line(error)) from None
        except Exception:  # the libraries that connect may raise any error
            raise Unreachable(source, "no connection to Hugging Face") from None
    if size is None:
        raise Unreachable(source, f"it has neither {' nor '.join(FILES)}")
    if licence is None:
        with suppress(Exception):  # a model needs no card
            card = hub.hf_hub_download(model, "README.md", local_files_only=here is not None)
            licence = str(hub.metadata_load(card)["license"])
    return Download(folder, licence, size, here is not None)
