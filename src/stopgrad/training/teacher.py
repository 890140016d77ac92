"""The teacher, a network that the encoder learns from: its settings, its weights and its features."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import torch
from torch import Tensor, nn
from torch.nn.functional import interpolate

from stopgrad.data.sources import for_channels
from stopgrad.networks.encoders import CONVNET_S, Encoder, EncoderSettings, build_encoder
from stopgrad.networks.patches import PATCHES, PatchEncoder
from stopgrad.parts.target import Teacher
from stopgrad.training.precision import resolve_device
from stopgrad.training.recipes import TEACHER_SIZE
from stopgrad.training.start import defaults_with, read_into

if TYPE_CHECKING:
    from stopgrad.training.settings import RunSettings


SHRINKAGE = 0.1
"""Penalty on the weights of `fit_projector`, as a share of the mean variance of the features."""

Statistics = Sequence[Sequence[float]]
"""Mean and standard deviation of the images, in [0, 1], each with a value for every channel."""


class TeacherEncoder(Encoder):
    """An encoder that accepts images normalised for another encoder, and of any size.

    Args:
        encoder: the network, which expects its own normalisation and image size.
    """

    scale: Tensor
    shift: Tensor

    def __init__(self, encoder: Encoder) -> None:
        super().__init__(encoder.body, encoder.settings, encoder.channels, encoder.image_size, encoder.width)
        self.register_buffer("scale", torch.ones(encoder.channels, 1, 1))
        self.register_buffer("shift", torch.zeros(encoder.channels, 1, 1))

    def normalise(self, own: Statistics, given: Statistics) -> None:
        """Set the statistics that the network expects (``own``) and those of the images (``given``)."""
        (mean, std), (given_mean, given_std) = torch.tensor([own, given])[..., None, None]
        self.scale.copy_(given_std / std)
        self.shift.copy_((given_mean - mean) / std)

    def forward(self, images: Tensor) -> Tensor:
        """Return features (B, D) of images (B, C, S, S) that are normalised for the other encoder."""
        images = images * self.scale + self.shift
        if images.shape[-1] != self.image_size:
            images = interpolate(
                images, self.image_size, mode="bilinear", align_corners=False, antialias=True
            )
        return super().forward(images)


def with_teacher(settings: "RunSettings", changes: Mapping[str, Any]) -> "RunSettings":
    """Complete the settings that depend on a teacher: its network, its image size, the projector's width.

    Args:
        settings: settings for any method.
        changes: the user's choices, which are kept.
    """
    teacher, projector = settings.any_teacher, changes.get("projector")
    if teacher is None:
        return settings
    if settings.has_start and teacher.name is None and teacher.weights is None:
        teacher = teacher.but(name=settings.encoder.name, weights=settings.encoder.weights)
    chosen = isinstance(projector, Mapping) and "out" in projector
    given = changes.get("target" if settings.teacher is None else "teacher")
    resize = dict(given.get("resize", {})) if isinstance(given, Mapping) else {}
    if chosen and None not in (teacher.name, teacher.size) and resize == teacher.resize.model_dump():
        return settings
    known = _known(teacher, settings.device)
    teacher = teacher.but(
        name=teacher.name or known.get("encoder", {}).get("name", CONVNET_S),
        size=teacher.size or known.get("view_size", settings.data.image_size or settings.view_size),
        resize=known.get("encoder", {}).get("resize", {}) | resize,
    )
    settings = settings.with_teacher(teacher)
    if chosen or settings.teacher is not None or teacher.name == PATCHES:
        return settings
    width = build_teacher(teacher, settings.data.channels or 3, settings.projector.out).width
    return settings.but(projector=settings.projector.but(out=width))


def build_teacher(teacher: Teacher, channels: int, width: int = 256) -> TeacherEncoder:
    """Build the teacher with random weights from complete settings.

    Only ``patches`` can have features of any ``width``; all other networks have their own.

    Raises:
        UsageError: see `build_encoder` and `PatchEncoder`.
    """
    assert teacher.name is not None
    assert teacher.size is not None
    settings = EncoderSettings(name=teacher.name, resize=teacher.resize)
    if teacher.name != PATCHES:
        return TeacherEncoder(build_encoder(settings, channels, teacher.size))
    body = PatchEncoder(channels, teacher.size, width=width)
    return TeacherEncoder(Encoder(body, settings, channels, teacher.size, width))


def fill_teacher(
    teacher: TeacherEncoder, settings: "RunSettings", mean: Sequence[float], std: Sequence[float]
) -> str:
    """Load the weights named in the settings into a teacher.

    Args:
        teacher: changed in place.
        settings: settings of the run.
        mean, std: statistics that the run normalises its images with.

    Returns:
        One line about the weights; empty if they are computed from the images later.

    Raises:
        UsageError: if the weights cannot be read or do not fit.
    """
    chosen = settings.any_teacher
    assert chosen is not None
    if chosen.name == PATCHES:
        return ""
    if chosen.weights is None:
        place = "target" if settings.teacher is None else "teacher"
        return f"the teacher has random weights, so there is nothing to learn from it: set {place}.weights"
    data = _known(chosen, settings.device).get("data", {})
    own = [for_channels(data.get(key, given), len(given)) for key, given in (("mean", mean), ("std", std))]
    teacher.normalise(own, (mean, std))
    return f"the teacher: {read_into(teacher, chosen.weights).says}"


def fit_projector(projector: nn.Module, features: Tensor, targets: Tensor) -> None:
    """Initialise a projector of one linear layer by ridge regression; other projectors are not changed.

    A random projector would send noisy gradients to a pretrained encoder.

    Args:
        projector: changed in place.
        features: features of the encoder, (N, D).
        targets: the teacher's features of the same images, (N, E).
    """
    layers = list(projector.children())
    if len(layers) != 1 or not isinstance(linear := layers[0], nn.Linear) or linear.bias is None:
        return
    from sklearn.linear_model import Ridge  # imported here because it takes seconds, which other runs save

    ridge = Ridge(alpha=SHRINKAGE * len(features) * float(features.var(dim=0).mean()))
    ridge.fit(features.double().cpu().numpy(), targets.double().cpu().numpy())
    with torch.no_grad():
        linear.weight.copy_(torch.from_numpy(ridge.coef_))
        linear.bias.copy_(torch.from_numpy(ridge.intercept_))


def _known(teacher: Teacher, device: str) -> dict[str, Any]:
    """Return the settings that follow from the teacher's weights, with the structure of `RunSettings`."""
    if teacher.weights is None:
        return {}
    return defaults_with(teacher.weights, teacher.name, resolve_device(device), TEACHER_SIZE)
