"""Ways to a faster encoder, timed beside the frozen network. It needs the side `run-fast`."""

import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median
from typing import Any

import onnx
import onnxruntime
import torch
from onnxruntime.quantization import QuantType, quantize_dynamic
from torch import Tensor

import stopgrad as sg
from benchmarks.adapt.ours import command
from benchmarks.adapt.rivals import DINO
from benchmarks.adapt.sets import Vectors, files_of, scores
from stopgrad.evaluation.published import Published

BATCH, ROUNDS = 8, 5
Network = Callable[[Tensor], Tensor]


@torch.no_grad()
def compared(folder: Path, fast: Path, student: Path) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield each way's speed as a multiple of the frozen network's, and its accuracy if that is above 2."""
    if not student.exists():
        taught = ("--method", "distil", "--model", "resnet-s", "--set", f"target.weights={fast}")
        command("pretrain", "--data", folder, *taught, "--time", "2m", "--out", student)
    quick, small = (sg.load_encoder(run).to(memory_format=torch.channels_last) for run in (fast, student))
    sg.export(fast, "onnx", fast / "onnx")
    model = onnx.load(fast / "onnx/model.onnx")
    model.graph.ClearField("value_info")  # the quantiser transposes weights, but not their recorded shapes
    quantize_dynamic(model, fast / "int8.onnx", ["Conv"], weight_type=QuantType.QUInt8)
    ways = {
        "`--fast`": (quick, quick),
        "`--fast`, ONNX Runtime": (quick, _session(fast / "onnx/model.onnx")),
        "`--fast`, ONNX Runtime, dynamic int8": (quick, _session(fast / "int8.onnx")),
        "`--fast`, bfloat16": (quick, torch.autocast("cpu", torch.bfloat16)(quick.forward)),
        "its student `resnet-s`, 2 more minutes": (small, small),
    }
    download = Published.of(f"hf:{DINO}", None).frozen().on(torch.device("cpu"))
    (train, labels), (test, truth) = files_of(folder, "train"), files_of(folder, "test")
    for title, (encoder, network) in ways.items():
        images = torch.stack([encoder.transform(file) for file in (*train, *test)])
        batches = images.contiguous(memory_format=torch.channels_last).split(BATCH)
        photos = torch.rand(BATCH, 3, 224, 224)
        speed = median(_seconds(download, photos) / _seconds(network, batch) for batch in batches[:ROUNDS])
        found = {"speed": round(speed, 1)}
        if speed > 2:
            seen, unseen = torch.cat([network(batch).float() for batch in batches]).split(
                [len(train), len(test)]
            )
            found |= scores(Vectors(seen, labels, unseen, truth))
        yield title, found


def _session(file: Path) -> Network:
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = torch.get_num_threads()
    options.add_session_config_entry("session.intra_op.allow_spinning", "0")
    session = onnxruntime.InferenceSession(file, options)
    name = session.get_inputs()[0].name
    return lambda images: torch.from_numpy(
        session.run(None, {name: images.mul(255).round().byte().numpy()})[0]
    )


def _seconds(network: Network, images: Tensor) -> float:
    began = time.perf_counter()
    network(images)
    return time.perf_counter() - began
