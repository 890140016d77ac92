"""Load a run from disk, ready to embed images."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from torch import Tensor, nn

from stopgrad.config.adapt import AdaptSettings, stored_settings
from stopgrad.config.auto import Precision
from stopgrad.config.machine import resolve_device
from stopgrad.config.runs import checkpoint_of
from stopgrad.config.schema import RunSettings
from stopgrad.data.sources.decoding.reading import Reading
from stopgrad.evaluation.measures import Embedder
from stopgrad.method import Branch, Learner, Nodes
from stopgrad.networks.encoders import Encoder, EncoderSettings, build_encoder
from stopgrad.run import RunFolder
from stopgrad.runs.build import DataFacts, build_embedder, build_learner
from stopgrad.runs.fabric import Fabric
from stopgrad.runs.processes import make_fabric
from stopgrad.stored.checkpoint import restore_weights


class SolvedLearner(Learner):
    """An encoder that is not trained by gradients: h, z and p are all its vectors."""

    def __init__(self, encoder: Encoder) -> None:
        super().__init__()
        self.encoder, self.projector, self.predictor = encoder, nn.Identity(), nn.Identity()

    def branch(self, x: Tensor) -> Branch:
        """Compute the encoder's vectors, which are used for all nodes."""
        return Branch(*[self.encoder(x)] * len(Branch._fields))

    def join(
        self, branches: Sequence[Branch], labels: Tensor | None = None, indices: Tensor | None = None
    ) -> Nodes:
        """Compute the mean squared difference of two views' vectors."""
        h = tuple(branch.h for branch in branches)
        return Nodes(nn.functional.mse_loss(h[0], h[1]), h, h, h, h, indices)


@dataclass(frozen=True)
class LoadedRun:
    """A run loaded from disk, ready to embed images: settings, facts of its data, learner with weights."""

    folder: RunFolder
    settings: RunSettings | AdaptSettings
    facts: DataFacts
    learner: Learner
    embedder: Embedder
    step: int

    @property
    def reading(self) -> Reading:
        """How the run has read its files, and reads all others."""
        return self.settings.data.reading.but(channels=self.facts.channels)


def load_run(
    path: Path, device: str = "auto", precision: Precision | None = None, fabric: Fabric | None = None
) -> LoadedRun:
    """Load a run from its last checkpoint. The training data are not needed.

    If earlier weights were better than the last ones, those are loaded.

    Args:
        path: the run's folder, or one of its checkpoints.
        device: see `RunSettings`.
        precision: number format for embedding images; by default the one of the training.
        fabric: that of one of several processes, in place of ``device`` and ``precision``.

    Raises:
        UsageError: if there is no run or no checkpoint, or if it is damaged.
    """
    folder = RunFolder.existing(path)
    content = checkpoint_of(folder, path if path.is_file() else None)
    settings = stored_settings(content["settings"])
    channels, mean, std, classes, images = content["data"]
    facts = DataFacts(channels, tuple(mean), tuple(std), classes and tuple(classes), images)
    if isinstance(settings, AdaptSettings):
        encoder = EncoderSettings.model_validate(content["settings"]["encoder"])
        learner: Learner = SolvedLearner(build_encoder(encoder, channels, settings.view_size))
    else:
        learner = build_learner(settings, facts)
    restore_weights(learner, content["learner"], path)
    numbers: str = precision or settings.precision
    if numbers == "fp16" and resolve_device(device) != "cuda":
        numbers = "fp32"
    fabric = fabric or make_fabric(device, numbers)
    fabric.to_device(learner.eval())
    embedder = build_embedder(settings, facts, fabric, learner)
    return LoadedRun(folder, settings, facts, learner, embedder, int(content["step"]))
