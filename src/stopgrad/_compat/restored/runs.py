"""The old arguments of `pretrain` and `ProbeResult`, and the old reader of exports."""

import json
import math
from pathlib import Path
from typing import Any
from unittest.mock import patch

from torch import nn

from stopgrad._compat.calls import Function
from stopgrad.errors import UsageError
from stopgrad.exports import read_encoder
from stopgrad.methods.method import Learner
from stopgrad.networks.encoders import Encoder
from stopgrad.runs.build import follow_online
from stopgrad.runs.processes import restartable
from stopgrad.stored.checkpoint import load_checkpoint
from stopgrad.stored.exports import export_files
from stopgrad.stored.run import RunFolder
from stopgrad.training.session import Session


def pretrain(
    new: Function,
    data: Any = None,
    method: str | None = None,
    out: str | Path | None = None,
    *,
    init_from: str | Path | None = None,
    show_progress: bool = True,
    **settings: Any,
) -> dict[str, Any]:
    """Train from the last weights of another run.

    This does not pass ``weights``, which also chooses another method and recipe, and may export an earlier
    epoch. ``init_from`` changes the first weights and nothing else.
    """
    settings.setdefault("quiet", not show_progress)
    if init_from is not None and (settings.get("weights") or (settings.get("encoder") or {}).get("weights")):
        raise UsageError("--init-from and --weights: remove one of them")
    resumes = settings.get("resume") or restartable()
    if init_from is None or (resumes and out is not None and RunFolder(Path(out)).checkpoint.is_file()):
        return new(data, method, out, **settings)
    opened = Session.open

    def started(*args: Any, **kwargs: Any) -> Session:
        session = opened(*args, **kwargs)
        load_weights(session.learner, Path(init_from))
        return session

    with patch.object(Session, "open", staticmethod(started)):
        return new(data, method, out, **settings)


def load_weights(learner: Learner, source: Path) -> None:
    """Start from the encoder and projector of another run, which a target network starts as a copy of;
    everything else stays fresh.

    Raises:
        UsageError: when a weight is missing or of another shape.
    """
    path = RunFolder(source).checkpoint if source.is_dir() else source
    weights = load_checkpoint(path)["learner"]
    for name in ("encoder", "projector"):
        part: nn.Module = getattr(learner, name)
        own = {key.removeprefix(f"{name}."): w for key, w in weights.items() if key.startswith(f"{name}.")}
        try:
            part.load_state_dict(own)
        except RuntimeError as error:
            reason = " ".join(str(error).split())[:200]
            raise UsageError(f"--init-from {source}: its {name} does not fit this run ({reason})") from None
    follow_online(learner)


def probe_result(new: Function, self: Any, accuracy: float, c: float, validation_accuracy: float) -> None:
    """Create a result whose top-5 accuracy is unknown."""
    new(self, accuracy, math.nan, c, validation_accuracy)


def load_exported(path: str | Path) -> tuple[Encoder, dict[str, Any]]:
    """Return the encoder of an export of any release, and its description with the keys of 0.1.0."""
    path = Path(path)
    if path.name == "encoder.safetensors" and not path.exists():  # the file has another name today
        path = path.parent
    encoder = read_encoder(path)
    config = json.loads(export_files(path)[1].read_bytes())
    if "pretrained_cfg" not in config:
        return encoder, config
    return encoder, {
        "mean": list(encoder.transform.mean),
        "std": list(encoder.transform.std),
        "method": config["stopgrad"].get("method"),
        "format": "safetensors",
        "architecture": encoder.settings.name,
        "stem": encoder.settings.stem,
        "channels": encoder.channels,
        "image_size": encoder.image_size,
        "width": encoder.width,
        "input": "float32 (B, channels, image_size, image_size), (image in [0, 1] - mean) / std",
        "output": "float32 (B, width)",
        "load": "stopgrad.load_encoder('.')",
        "settings": encoder.settings.model_dump(),
        "stopgrad": config["stopgrad"]["version"],
    }
