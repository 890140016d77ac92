"""The settings of `stopgrad adapt`."""

from collections.abc import Mapping
from typing import Any, ClassVar, Literal

from pydantic import Field, PositiveFloat, ValidationError

from stopgrad.config.flags import Device
from stopgrad.config.messages import describe
from stopgrad.config.schema import EvaluationSettings, RunSettings, StoredSettings, validate
from stopgrad.data.sources import DataSettings
from stopgrad.errors import UsageError
from stopgrad.frozen import Frozen
from stopgrad.networks.encoders import EncoderSettings
from stopgrad.resize import Resize
from stopgrad.run import ADAPT

Layers = Literal["objects", "shapes", "textures"]
RESIZE = Resize(interpolation="bicubic")
"""How an adapted encoder gets whole images."""


class SourceSettings(Frozen):
    """A network whose features are used."""

    weights: str = Field(min_length=1)
    """As encoder.weights of a training, or patches."""
    model: str | None = None
    """As encoder.name of a training. null: the network that the weights name."""
    size: int | None = Field(None, ge=8, le=1024)
    """Side in pixels of the images that it gets. null: chosen for the images and the time."""
    mean: tuple[float, ...] | None = Field(None, min_length=1)
    """As data.mean, for this network. null: what its weights state, or else data.mean, or else a guess."""
    std: tuple[PositiveFloat, ...] | None = Field(None, min_length=1)
    """The same for data.std."""


class AdaptSettings(StoredSettings):
    """All settings of `stopgrad adapt`. Those that are null are chosen for the images and the time."""

    precision: ClassVar[str] = "fp32"
    evaluation: ClassVar[EvaluationSettings] = EvaluationSettings(labelled=10_000, raw=False)

    method: Literal["adapt"] = "adapt"
    """Tells these settings from those of a training."""
    data: DataSettings = DataSettings()
    """Which images to adapt to."""
    sources: tuple[SourceSettings, ...] = ()
    """The networks, the main one first. Empty: the default ones."""
    ignore: tuple[str, ...] | None = None
    """What does not matter in the images. null: guessed from them."""
    choose_by: Literal["auto", "rule"] = "auto"
    """auto: cross-validation if there are labels. rule: labels are used for the report alone."""
    layers: Layers | None = None
    """Which layers and places of the networks are read."""
    ridge: float | None = Field(None, ge=0, le=1000)
    """How much weak directions of the features are damped."""
    power: float | None = Field(None, ge=0, le=32)
    """Each mode is weighted by its correlation between views to this power."""
    width: int = Field(256, ge=1, le=768)
    """Largest number of modes, the width of the vectors."""
    images: int | None = Field(None, ge=4)
    """Largest number of training images."""
    views: int | None = Field(None, ge=1, le=64)
    """Number of random views of each image."""
    seed: int = Field(0, ge=0, lt=2**63)
    """Seed of all random numbers."""
    device: Device = "auto"
    """Device to compute on. auto uses a GPU if there is one."""
    keep_features: bool = False
    """Keep the folder of cached features after the run has ended."""

    @property
    def view_size(self) -> int:
        """Side in pixels of the encoder's images: that of its largest source."""
        return max(source.size or 0 for source in self.sources)


def validate_adapt(settings: Mapping[str, Any]) -> AdaptSettings:
    """Create `AdaptSettings`; a `UsageError` names the first wrong setting."""
    try:
        return AdaptSettings.model_validate(settings)
    except ValidationError as error:
        raise UsageError(describe(error, AdaptSettings)) from None


def stored_settings(settings: Mapping[str, Any]) -> RunSettings | AdaptSettings:
    """Return the settings of a run of either kind, from its `config.yaml` or its checkpoint."""
    if settings.get("method") != ADAPT:
        return validate(settings)
    return validate_adapt({k: v for k, v in settings.items() if k not in ("encoder", "view_size")})


def checkpoint_settings(settings: AdaptSettings, encoder: EncoderSettings) -> dict[str, Any]:
    """Return the settings for a checkpoint. As in that of a training, they describe the encoder too."""
    built = {"encoder": encoder.model_dump(mode="json"), "view_size": settings.view_size}
    return settings.model_dump(mode="json") | built
