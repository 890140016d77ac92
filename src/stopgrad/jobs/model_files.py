"""Save and load a classifier or a regression."""

import hashlib
import json
from dataclasses import asdict
from pathlib import Path
from typing import NamedTuple

import torch
from safetensors import SafetensorError, safe_open
from safetensors.torch import save

from stopgrad._utils.files import whole_file
from stopgrad.classifiers.cascade import Gate
from stopgrad.classifiers.model import Model
from stopgrad.classifiers.space import LOCAL
from stopgrad.errors import UsageError, first_line
from stopgrad.jobs.model_metadata import ModelMetadata
from stopgrad.runs.loading import LoadedRun
from stopgrad.stored.formats import CLASSIFIER, KEY

FILE = "classifier.safetensors"
Thumbnails = dict[str, list[str]]
"""JPEGs in base64 by their class, which is "" if they have none."""


class SavedModel(NamedTuple):
    """A stored model, what it was made for, a hash of the encoder whose vectors it takes, and its run."""

    model: Model
    metadata: ModelMetadata
    encoder: str
    run: str
    gate: Gate | None = None
    exact: bool = True
    """False if cheap vectors may decide in a large folder, even without a saved gate."""
    examples: Thumbnails | None = None
    version: int = CLASSIFIER.version
    """The format of its file."""

    @classmethod
    def read(cls, path: Path) -> "SavedModel":
        """Read a file; `UsageError` if it is missing or damaged."""
        if not path.is_file():
            raise UsageError(f"{path}: no such classifier; stopgrad classify saves one when it has labels")
        try:
            with safe_open(path, "pt") as file:
                about = json.loads(file.metadata()["stopgrad"])
                version = CLASSIFIER.check(about[KEY], path)
                tensors = {name: file.get_tensor(name).clone() for name in Model.TENSORS}
                tested = None if about.get("tested") is None else int(about["tested"])
                model = Model(about["classes"], tested, float(about.get("locality", LOCAL)), **tensors)
                gate = None
                if about.get("cascade"):
                    gate = Gate(*(file.get_tensor(f"gate.{name}").clone() for name in Gate._fields))
            metadata = ModelMetadata(**about.get("purpose", {}))
            exact, examples = about.get("exact", True), dict(about.get("examples", {}))
            return cls(model, metadata, about["encoder"], about["run"], gate, exact, examples, version)
        except UsageError:
            raise
        except (SafetensorError, KeyError, TypeError, ValueError) as error:
            raise UsageError(
                f"{path}: not a classifier of stopgrad, or damaged ({first_line(error)})"
            ) from error

    def check_encoder(self, path: Path, loaded: LoadedRun) -> None:
        """Raise `UsageError` if the model of the file ``path`` belongs to another encoder."""
        if self.encoder != encoder_digest(loaded):
            raise UsageError(
                f"{path}: this classifier was made for another encoder ({self.run}); use that run, or make a "
                "new one with --labels"
            )


def save_model(
    model: Model,
    metadata: ModelMetadata,
    path: Path,
    loaded: LoadedRun,
    gate: Gate | None = None,
    exact: bool = True,
    examples: Thumbnails | None = None,
) -> Path | None:
    """Write a model. Return the copy of another one that it has replaced."""
    about: dict[str, object] = {
        "classes": model.classes,
        "tested": model.tested,
        "locality": model.locality,
        "encoder": encoder_digest(loaded),
        "run": str(loaded.folder.path),
        "examples": examples or {},
    }
    about = CLASSIFIER.stamped(
        {**about, "purpose": asdict(metadata), "cascade": gate is not None, "exact": exact}
    )
    tensors = model.state_dict()
    if gate is not None:
        tensors |= {f"gate.{name}": tensor for name, tensor in gate._asdict().items()}
    tensors = {name: tensor.contiguous().clone() for name, tensor in tensors.items()}

    def content_for(run: object) -> bytes:
        return save(tensors, {"stopgrad": json.dumps(about | {"run": run})})

    is_other = path.exists() and path.read_bytes() != content_for(_run_in(path))
    kept = _copy_of(path) if is_other else None
    with whole_file(path) as temporary:
        temporary.write_bytes(content_for(about["run"]))
    return kept


def _run_in(path: Path) -> str | None:
    """Return the run's path in a saved model. It changes with the working folder, and the model does not."""
    try:
        return SavedModel.read(path).run
    except UsageError:
        return None


def _copy_of(path: Path) -> Path:
    """Return a numbered file with the same content. It is written if there is none."""
    content, number = path.read_bytes(), 1
    while (kept := path.with_stem(f"{path.stem}-{number}")).exists():
        if kept.stat().st_size == len(content) and kept.read_bytes() == content:
            return kept
        number += 1
    with whole_file(kept) as temporary:
        temporary.write_bytes(content)
    return kept


def encoder_digest(loaded: LoadedRun) -> str:
    """Return a hash of the encoder's weights."""
    digest = hashlib.sha256()
    for _, weights in sorted(loaded.encoder.state_dict().items()):
        digest.update(weights.cpu().contiguous().flatten().view(torch.uint8).numpy().data)
    return digest.hexdigest()
