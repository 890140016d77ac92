"""Load a run from disk, ready to embed images."""

from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Literal

from torch import nn

from stopgrad._utils.caller import state_kept
from stopgrad.config.adapt import AdaptSettings, stored_settings
from stopgrad.config.flags import Precision
from stopgrad.config.machine import frozen_precision, resolve_device
from stopgrad.config.runs import checkpoint_of
from stopgrad.config.schema import RunSettings
from stopgrad.data.decoding.reading import Reading
from stopgrad.evaluation.measures import Embedder
from stopgrad.methods.method import Learner
from stopgrad.networks._given import refuse_unused
from stopgrad.networks._unset import unset_encoder
from stopgrad.networks.adapted import set_precision
from stopgrad.networks.encoders import Encoder, EncoderSettings
from stopgrad.runs.build import DataFacts, build_embedder, build_learner
from stopgrad.runs.fabric import Fabric
from stopgrad.runs.processes import make_fabric
from stopgrad.runs.whereabouts import Whereabouts
from stopgrad.stored.checkpoint import restore_weights
from stopgrad.stored.run import RunFolder

Layer = Literal["h", "z"]


@dataclass(frozen=True)
class LoadedRun:
    """A run loaded from disk, ready to embed images: settings, facts of its data, networks with weights.

    ``learner`` holds the encoder and the other networks of a training. A run of `adapt` has none. The data
    settings name the places where the images and the table are now, as ``whereabouts`` has found them.
    """

    folder: RunFolder
    settings: RunSettings | AdaptSettings
    facts: DataFacts
    encoder: Encoder
    learner: Learner | None
    embedder: Embedder
    step: int
    whereabouts: Whereabouts = field(default_factory=Whereabouts)

    @property
    def reading(self) -> Reading:
        """How the run has read its files, and reads all others."""
        return self.settings.data.reading.but(channels=self.facts.channels)

    @property
    def is_finetuned(self) -> bool:
        """Whether `stopgrad finetune` has trained the encoder."""
        return isinstance(self.settings, RunSettings) and self.settings.self_training is not None

    @property
    def usual_precision(self) -> str:
        """The precision of the vectors that the run saves. "auto" depends on the machine."""
        return self.settings.precision if isinstance(self.settings, AdaptSettings) else "fp32"

    @property
    def decodes_fast(self) -> bool:
        """Whether the encoder needs large JPEGs to be decoded at a smaller size, as in its fine-tuning."""
        training = self.settings.self_training if isinstance(self.settings, RunSettings) else None
        return training is not None and training.fast_decode

    def network(self, layer: Layer) -> nn.Module:
        """Return the network that ends in a layer. Without a projector, z is the same as h."""
        if layer == "h" or self.learner is None:
            return self.encoder
        return nn.Sequential(self.encoder, self.learner.projector)


@state_kept()
def load_run(
    path: Path,
    device: str = "auto",
    precision: Precision | None = None,
    fabric: Fabric | None = None,
    module: nn.Module | None = None,
) -> LoadedRun:
    """Load a run from its last checkpoint. The training data are not needed.

    If earlier weights were better than the last ones, those are loaded.

    Args:
        path: the run's folder, or one of its checkpoints.
        device: see `RunSettings`.
        precision: number format for embedding images; by default the run's. "auto" is that of the vectors
            which a run saves: its own if it is adapted, and float32 if it is trained.
        fabric: that of one of several processes, in place of ``device`` and ``precision``.
        module: the user's own network, if the run has trained one; see `template_of`.

    Raises:
        UsageError: if there is no run or no checkpoint, or if it is damaged.
    """
    folder = RunFolder.existing(path)
    content = checkpoint_of(folder, path if path.is_file() else None)
    settings = stored_settings(content["settings"])
    found = Whereabouts.of(folder, settings.data)
    settings = settings.model_copy(update={"data": found.applied(settings.data)})
    channels, mean, std, classes, images = content["data"]
    facts = DataFacts(channels, tuple(mean), tuple(std), classes and tuple(classes), images)
    if isinstance(settings, AdaptSettings):
        own = EncoderSettings.model_validate(content["settings"]["encoder"])
        learner, encoder = None, unset_encoder(own, channels, settings.view_size, module)
    else:
        learner = build_learner(settings, facts, module=module)
        encoder = learner.encoder
    refuse_unused(module, encoder.settings.name, path)
    networks = nn.ModuleDict({"encoder": encoder}) if learner is None else learner
    restore_weights(networks, content["learner"], path)
    numbers: str = precision or settings.precision
    is_possible = numbers != "fp16" or resolve_device(device) == "cuda"
    fabric = fabric or make_fabric(device, numbers if is_possible and numbers != "auto" else "fp32")
    fabric.to_device(networks.eval())
    embedder = build_embedder(settings, facts, fabric, encoder if learner is None else learner)
    if learner is None and numbers != "fp16":
        numbers = settings.precision if numbers == "auto" else numbers
        set_precision(encoder, frozen_precision(numbers, fabric.device))
        embedder = replace(embedder, autocast=nullcontext)  # the head needs float32
    return LoadedRun(folder, settings, facts, encoder, learner, embedder, int(content["step"]), found)
