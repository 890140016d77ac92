"""Starting weights of a run, if they are not random."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import torch
from safetensors.torch import load_file, save
from torch import Tensor, nn

from stopgrad.errors import UsageError
from stopgrad.files import whole_file
from stopgrad.method import Learner
from stopgrad.networks.encoders import RESNETS, Encoder, EncoderSettings, build_encoder, with_stem
from stopgrad.networks.heads import build_projector
from stopgrad.networks.weight_files import file_in, locate, read_torch, read_weights
from stopgrad.networks.weights import PRETRAINED, fill, input_of, timm_weights
from stopgrad.run import Run, RunFolder
from stopgrad.training.checkpoint import load_checkpoint

if TYPE_CHECKING:
    from stopgrad.training.settings import RunSettings

LARGE = 200
"""Image size in pixels from which training on a CPU is too slow."""
ENOUGH = 64
"""Image size in pixels that replaces such large sizes, for an encoder that is trained."""


@dataclass(frozen=True)
class Start:
    """The weights that a run starts from, by name, and one line that describes them.

    ``projector`` is empty if the source has no projector of this package.
    """

    source: str
    encoder: Mapping[str, Tensor]
    projector: Mapping[str, Tensor]
    says: str = ""

    def put_into(self, learner: Learner) -> None:
        """Load these weights into a learner. A projector with other shapes keeps its own weights."""
        fill(self.source, learner.encoder, self.encoder)
        if _same(learner.projector, self.projector):
            learner.projector.load_state_dict(self.projector)


def save_start(learner: Learner, file: Path) -> None:
    """Save the weights of encoder and projector for `saved_start`."""
    weights = {
        f"{name}.{key}": w.detach().cpu().clone(memory_format=torch.contiguous_format)
        for name in ("encoder", "projector")
        for key, w in getattr(learner, name).state_dict().items()
    }
    with whole_file(file) as temporary:
        temporary.write_bytes(save(weights))


def saved_start(file: Path) -> Start:
    """Load the weights that `save_start` saved."""
    weights = load_file(file)
    says = f"the starting weights are in {file}"
    return Start(str(file), _part(weights, "encoder.body"), _part(weights, "projector"), says)


def checkpoint_of(folder: RunFolder, file: Path | None = None) -> dict[str, Any]:
    """Load a checkpoint of a run.

    ``file`` is one of its checkpoints, or its weights at the start or after the best epoch. By default it is
    the last checkpoint, but with the weights of an earlier encoder if that was exported.

    Raises:
        UsageError: if there is no checkpoint, or if it is damaged.
    """
    earlier = {"start": folder.start, "best": folder.best}
    if file is None:
        file = earlier.get(Run(folder.path).summary.get("exported", ""), folder.checkpoint)
    if file not in earlier.values():
        return load_checkpoint(file)
    content = load_checkpoint(folder.checkpoint)
    last: dict[str, Tensor] = content["learner"]
    weights = {key: w for key, w in load_file(file).items() if w.shape == last[key].shape}
    step = 0 if file == folder.start else (Run(folder.path).best_epoch or content)["step"]
    return {**content, "learner": {**last, **weights}, "step": step}


def read_start(settings: "RunSettings") -> Start | None:
    """Load the weights named in the settings and check that they fit the networks; None if none are named.

    Raises:
        UsageError: if they cannot be read or do not fit. The message names the first weight that is missing
            or has another shape.
    """
    source = settings.encoder.weights
    if source is None:
        return None
    encoder = build_encoder(settings.encoder, settings.data.channels or 3, settings.view_size)
    start = read_into(encoder, source)
    if not start.projector or settings.target is None:
        return start
    if not _same(build_projector(settings.projector, encoder.width), start.projector):
        raise UsageError(
            f"{source}: its projector does not fit this run; remove the settings of the projector, "
            "then its own are used"
        )
    return replace(start, says=f"{start.says}, and its projector")


def read_into(encoder: Encoder, source: str) -> Start:
    """Load the weights from ``source`` into an encoder; for its values see `EncoderSettings.weights`.

    Raises:
        UsageError: if they cannot be read or do not fit.
    """
    if source == PRETRAINED:
        weights = timm_weights(encoder)
        return Start(source, weights, {}, fill("timm", encoder, weights))
    path, checkpoint, projector = locate(source), of_run(source), {}
    if checkpoint is None:
        weights = read_weights(file_in(path) if path.is_dir() else path)
    else:
        weights, projector = (_part(checkpoint["learner"], name) for name in ("encoder.body", "projector"))
    return Start(source, weights, projector, fill(source, encoder, weights))


def defaults_with(source: str, name: str | None, device: str, enough: int = ENOUGH) -> dict[str, Any]:
    """Return the defaults of a run that starts from weights, with the structure of `RunSettings`.

    Mean, standard deviation, size and resizing of the images are those that the network was published with.
    On a CPU, large sizes are reduced, because smaller images take much less time. A run of this package also
    provides its encoder and projector, and continues with IsoLoss. Other weights are their own teacher (see
    `Teacher`).

    Args:
        source: see `EncoderSettings.weights`.
        name: the encoder, if the user has chosen one.
        device: "cpu", "cuda" or "mps".
        enough: image size in pixels that replaces `LARGE` and more on a CPU.
    """
    checkpoint = of_run(source)
    if checkpoint is not None:
        own = checkpoint["settings"]
        encoder = with_stem(EncoderSettings(**own["encoder"]), own["view_size"])
        _, mean, std, *_ = checkpoint["data"]
        kept = ("name", "stem", "batch_norm", "resize")
        projector = {"projector": own["projector"]} if own.get("projector", {}).get("kind") == "mlp" else {}
        return {
            "method": "isoloss",
            "data": {"mean": mean, "std": std},
            "view_size": own["view_size"],
            "encoder": encoder.model_dump(include=set(kept)) if name in (None, encoder.name) else {},
            **projector,
        }
    known = input_of(source, name)
    data = {key: known[key] for key in ("mean", "std") if key in known}
    defaults: dict[str, Any] = {"method": "distil", "data": data}
    if "size" in known:
        size = enough if device == "cpu" and known["size"] >= LARGE else known["size"]
        patch = known.get("patch", 1)  # a transformer would not see the pixels after its last whole patch
        defaults["view_size"] = patch * round(size / patch)
    own = known.get("encoder", {}) if name is None else {"stem": "imagenet"} if name in RESNETS else {}
    return {**defaults, "encoder": {**own, "batch_norm": "fixed", "resize": known.get("resize", {})}}


def of_run(source: str) -> dict[str, Any] | None:
    """Load the checkpoint of a run of this package from its folder or file; None for anything else."""
    path = Path(source)
    if path.is_dir():
        folder = RunFolder(path)
        return checkpoint_of(folder) if folder.config.is_file() else None
    if path.suffix != ".ckpt" or not path.is_file():
        return None
    content = read_torch(path)
    return load_checkpoint(path) if isinstance(content, Mapping) and "learner" in content else None


def _part(weights: Mapping[str, Tensor], name: str) -> dict[str, Tensor]:
    """Return the weights of one part of a learner."""
    return {key.removeprefix(f"{name}."): w for key, w in weights.items() if key.startswith(f"{name}.")}


def _same(module: nn.Module, weights: Mapping[str, Tensor]) -> bool:
    """Whether weights match those of a module in name and shape."""
    own = {key: w.shape for key, w in module.state_dict().items()}
    return own == {key: w.shape for key, w in weights.items()}
