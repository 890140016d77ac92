"""Save and load a classifier or a regression, and export it with its encoder."""

import hashlib
import io
import json
from contextlib import redirect_stdout
from dataclasses import asdict
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import numpy as np
import torch
from safetensors import SafetensorError, safe_open
from safetensors.torch import save

from stopgrad import jobs
from stopgrad._utils.files import whole_file
from stopgrad.classifiers.cascade import Gate
from stopgrad.classifiers.model import Model
from stopgrad.errors import UsageError, first_line, require
from stopgrad.jobs.classifying._side_by_side import Thumbnails
from stopgrad.jobs.classifying.purpose import Purpose
from stopgrad.jobs.images import Collection
from stopgrad.runs.loading import LoadedRun
from stopgrad.stored.formats import CLASSIFIER, KEY

FILE = "classifier.safetensors"
CHECKED = 64
"""Number of vectors on which an export is checked."""


class Saved(NamedTuple):
    """A stored model, what it was made for, a hash of the encoder whose vectors it takes, and its run."""

    model: Model
    purpose: Purpose
    encoder: str
    run: str
    gate: Gate | None = None
    exact: bool = True
    """False if a large folder may get a cascade, even without a saved gate."""
    examples: Thumbnails | None = None

    @classmethod
    def read(cls, path: Path) -> "Saved":
        """Read a file; `UsageError` if it is missing or damaged."""
        if not path.is_file():
            raise UsageError(f"{path}: no such classifier; stopgrad classify saves one when it has labels")
        try:
            with safe_open(path, "pt") as file:
                about = json.loads(file.metadata()["stopgrad"])
                CLASSIFIER.check(about[KEY], path)
                tensors = {name: file.get_tensor(name).clone() for name in Model.TENSORS}
                tested = about.get("tested")
                model = Model(about["classes"], None if tested is None else int(tested), **tensors)
                gate = None
                if about.get("cascade"):
                    gate = Gate(*(file.get_tensor(f"gate.{name}").clone() for name in Gate._fields))
            purpose = Purpose(**about.get("purpose", {}))
            exact, examples = about.get("exact", True), dict(about.get("examples", {}))
            return cls(model, purpose, about["encoder"], about["run"], gate, exact, examples)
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
    purpose: Purpose,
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
        "encoder": encoder_digest(loaded),
        "run": str(loaded.folder.path),
        "examples": examples or {},
    }
    about = CLASSIFIER.stamped(
        {**about, "purpose": asdict(purpose), "cascade": gate is not None, "exact": exact}
    )
    tensors = model.state_dict()
    if gate is not None:
        tensors |= {f"gate.{name}": tensor for name, tensor in gate._asdict().items()}
    tensors = {name: tensor.contiguous().clone() for name, tensor in tensors.items()}
    content = save(tensors, {"stopgrad": json.dumps(about)})
    kept = _copy_of(path) if path.exists() and path.read_bytes() != content else None
    with whole_file(path) as temporary:
        temporary.write_bytes(content)
    return kept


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


def export_onnx(model: Model, collection: Collection, path: Path) -> None:
    """Write one file from pixels to the outputs of `Model`. Its metadata has ``classes`` and ``input``."""
    onnx, runtime = require("onnx", "onnx"), require("onnxruntime", "onnx")
    with TemporaryDirectory() as folder:
        inputs = collection.source.inputs
        exported = jobs.export(inputs.run, "onnx", folder, model=inputs.module)
        if Path(f"{exported['model']}.data").exists():
            raise UsageError("--onnx: the encoder is too large for one file; export it with stopgrad export")
        encoder = onnx.load(exported["model"])
        described = json.loads(Path(exported["description"]).read_bytes())
    head = onnx.compose.add_prefix(_traced(model, collection.vectors[:CHECKED]), "head/")
    # the outputs get their names back; onnx 1.17 would prefix them even with rename_outputs=False
    for output, name in zip(head.graph.output, model.outputs, strict=True):
        head.graph.node.append(onnx.helper.make_node("Identity", [output.name], [name]))
        output.name = name
    whole = onnx.compose.merge_models(encoder, head, [("features", head.graph.input[0].name)])
    onnx.helper.set_model_props(whole, {"classes": json.dumps(model.classes), "input": described["input"]})
    with whole_file(path) as temporary:
        temporary.write_bytes(whole.SerializeToString())
        runtime.InferenceSession(temporary, providers=["CPUExecutionProvider"])


def _traced(model: Model, vectors: torch.Tensor) -> Any:
    """Return the model in ONNX, checked on ``vectors``."""
    with redirect_stdout(io.StringIO()):  # older versions of onnxscript print
        program = torch.onnx.export(
            model.eval(), (vectors[[0, -1]],), dynamo=True, verbose=False, input_names=["vectors"],
            output_names=model.outputs, dynamic_shapes=[{0: torch.export.Dim("batch", min=1)}],
        )  # fmt: skip
    assert program is not None
    traced = program.model_proto
    session = require("onnxruntime", "onnx").InferenceSession(
        traced.SerializeToString(), providers=["CPUExecutionProvider"]
    )
    found = session.run(None, {"vectors": vectors.numpy()})
    for name, theirs, ours in zip(model.outputs, found, model(vectors), strict=True):
        # rounding may decide a tie between two neighbours or classes in another way
        if np.isclose(theirs, ours.numpy(), rtol=1e-3, atol=1e-3).mean() < 0.9:
            raise UsageError(f"--onnx: ONNX Runtime computes another '{name}'; the file was not written")
    return traced


def encoder_digest(loaded: LoadedRun) -> str:
    """Return a hash of the encoder's weights."""
    digest = hashlib.sha256()
    for _, weights in sorted(loaded.encoder.state_dict().items()):
        digest.update(weights.cpu().contiguous().flatten().view(torch.uint8).numpy().data)
    return digest.hexdigest()
