"""Build networks from settings, for a new run and for a run on disk."""

from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

import torch
from torch import Tensor, nn

from stopgrad.config.adapt import AdaptSettings, stored_settings
from stopgrad.config.auto import Precision
from stopgrad.config.machine import resolve_device
from stopgrad.config.runs import checkpoint_of
from stopgrad.config.schema import RunSettings
from stopgrad.data.sources import Dataset
from stopgrad.data.sources.reading import Reading
from stopgrad.errors import UsageError
from stopgrad.evaluation.measures import Embedder
from stopgrad.evaluation.shares import Shares
from stopgrad.method import Learner, SiameseLearner, Supervised
from stopgrad.networks.encoders import EncoderSettings, build_encoder
from stopgrad.parts.target import Ema
from stopgrad.parts.target_modules import EmaTarget
from stopgrad.run import RunFolder
from stopgrad.stored.checkpoint import restore_weights
from stopgrad.training.adapted import SolvedLearner
from stopgrad.training.distributed import make_fabric
from stopgrad.training.fabric import Fabric
from stopgrad.training.start import Start
from stopgrad.training.teacher import build_teacher


class DataFacts(NamedTuple):
    """Facts about the data that the networks need. Checkpoints store them, so that they load without data.

    ``mean`` and ``std`` are per channel, for images in [0, 1]. ``classes`` is None without labels. ``images``
    is the number of training images.
    """

    channels: int
    mean: tuple[float, ...]
    std: tuple[float, ...]
    classes: tuple[str, ...] | None
    images: int

    @classmethod
    def of(cls, dataset: Dataset) -> "DataFacts":
        """Return the facts of a loaded data set. It has classes only if the training images have labels."""
        classes = None if dataset.train.labels is None else dataset.classes
        return cls(dataset.channels, dataset.mean, dataset.std, classes, len(dataset.train))


def build_learner(settings: RunSettings, facts: DataFacts, start: Start | None = None) -> Learner:
    """Build the learner from the settings, on the CPU, with random weights that depend on the seed.

    If ``start`` is given, encoder and projector get its weights, and a target network starts as their copy.

    Raises:
        UsageError: for supervised training without labels; if projector and teacher differ in width.
    """
    learner = _fresh_learner(settings, facts)
    if start is not None:
        start.put_into(learner)
        follow_online(learner)
    return learner


def _fresh_learner(settings: RunSettings, facts: DataFacts) -> Learner:
    torch.manual_seed(settings.seed)
    encoder = build_encoder(settings.encoder, facts.channels, settings.view_size)
    method = settings.full_method
    if not isinstance(method, Supervised):
        teacher = None
        if settings.teacher is not None:
            teacher = build_teacher(settings.teacher, facts.channels)
        elif settings.any_teacher is not None:
            teacher = build_teacher(settings.any_teacher, facts.channels, out := settings.projector.out)
            if teacher.width != out:
                raise UsageError(
                    f"projector.out: {out}, but the teacher's vectors have {teacher.width} numbers; remove "
                    "projector.out, then it fits the teacher"
                )
        return method.build(encoder, settings.projector, facts.images, teacher)
    if facts.classes is None:
        raise UsageError(
            f"supervised: {settings.data.name} has no labels; sort its images into one folder per class"
        )
    return method.build(encoder, len(facts.classes))


def build_embedder(
    settings: RunSettings | AdaptSettings, facts: DataFacts, fabric: Fabric, learner: Learner
) -> Embedder:
    """Build the embedder, which prepares images for the learner. Training uses its ``normalise`` too."""
    mean = torch.tensor(facts.mean, device=fabric.device)[:, None, None]
    std = torch.tensor(facts.std, device=fabric.device)[:, None, None]
    channels_last = uses_channels_last(learner, fabric.device)

    def normalise(images: Tensor) -> Tensor:
        images = images.sub(mean).div_(std)
        return images.contiguous(memory_format=torch.channels_last) if channels_last else images

    return Embedder(
        settings.view_size, fabric.device, normalise, fabric.autocast,
        shares=Shares(fabric.global_rank, fabric.world_size, fabric.device),
        resize=learner.encoder.settings.resize,
    ).for_batches_of(learner.encoder)  # fmt: skip


def uses_channels_last(learner: nn.Module, device: torch.device) -> bool:
    """Whether convolutions run faster with channels last: wide ones do, on CPUs and on tensor cores."""
    convolutions = [m for m in learner.modules() if isinstance(m, nn.Conv2d)]
    return device.type in ("cpu", "cuda") and any(m.in_channels >= 64 for m in convolutions)


def follow_online(learner: Learner) -> None:
    """Copy the online network's weights to the target network, if the settings let it start as a copy."""
    if isinstance(learner, SiameseLearner) and isinstance(learner.target, EmaTarget):
        settings = learner.method.target
        if isinstance(settings, Ema) and settings.init == "copy":
            learner.target.network.load_state_dict(learner.online.state_dict())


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
