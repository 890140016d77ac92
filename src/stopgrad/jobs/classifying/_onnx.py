"""Export a classifier or a regression together with its encoder."""

import io
import json
from contextlib import redirect_stdout
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import torch

from stopgrad import jobs
from stopgrad.classifiers.model import Model
from stopgrad.errors import UsageError, require
from stopgrad.jobs.images import EmbeddedImages
from stopgrad.jobs.tables import replace_result

CHECKED = 64
"""Number of vectors on which an export is checked."""


def export_onnx(model: Model, embedded: EmbeddedImages, path: Path) -> list[str]:
    """Write one file from pixels to the outputs of `Model`, and return the notes of `replace_result`.

    Its metadata has ``classes`` and ``input``.
    """
    onnx, runtime = require("onnx", "onnx"), require("onnxruntime", "onnx")
    with TemporaryDirectory() as folder:
        inputs = embedded.source.inputs
        exported = jobs.export(inputs.run, "onnx", folder, model=inputs.module)
        if Path(f"{exported['model']}.data").exists():
            raise UsageError("--onnx: the encoder is too large for one file; export it with stopgrad export")
        encoder = onnx.load(exported["model"])
        described = json.loads(Path(exported["description"]).read_bytes())
    head = onnx.compose.add_prefix(_traced(model, embedded.vectors[:CHECKED]), "head/")
    # the outputs get their names back; onnx 1.17 would prefix them even with rename_outputs=False
    for output, name in zip(head.graph.output, model.outputs, strict=True):
        head.graph.node.append(onnx.helper.make_node("Identity", [output.name], [name]))
        output.name = name
    whole = onnx.compose.merge_models(encoder, head, [("features", head.graph.input[0].name)])
    onnx.helper.set_model_props(whole, {"classes": json.dumps(model.classes), "input": described["input"]})

    def write(temporary: Path) -> None:
        temporary.write_bytes(whole.SerializeToString())
        runtime.InferenceSession(temporary, providers=["CPUExecutionProvider"])

    return replace_result(path, write)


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
