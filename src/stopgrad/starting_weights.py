"""Starting weights of a run, if they are not random."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import torch
from safetensors.torch import load_file, save
from torch import Tensor, nn

from stopgrad.config.runs import of_run
from stopgrad.config.schema import RunSettings
from stopgrad.errors import UsageError
from stopgrad.files import whole_file
from stopgrad.method import Learner
from stopgrad.networks.encoders import Encoder, build_encoder
from stopgrad.networks.heads import build_projector
from stopgrad.networks.hub import locate
from stopgrad.networks.weight_files import file_in, read_weights
from stopgrad.networks.weights import PRETRAINED, fill, timm_weights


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


def read_start(settings: RunSettings) -> Start | None:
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


def _part(weights: Mapping[str, Tensor], name: str) -> dict[str, Tensor]:
    """Return the weights of one part of a learner."""
    return {key.removeprefix(f"{name}."): w for key, w in weights.items() if key.startswith(f"{name}.")}


def _same(module: nn.Module, weights: Mapping[str, Tensor]) -> bool:
    """Whether weights match those of a module in name and shape."""
    own = {key: w.shape for key, w in module.state_dict().items()}
    return own == {key: w.shape for key, w in weights.items()}
