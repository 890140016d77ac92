"""The choices without labels: a few statistics of the images decide on layers, weighting and views.

`benchmarks/adapt` measures what this rule loses against a choice with labels.

Shapes: N images, C channels, S side, D features.
"""

from typing import NamedTuple

from torch import Tensor
from torch.nn.functional import normalize

from stopgrad.config.adapt import Layers
from stopgrad.data.arrangement import ALIGNED, cosines
from stopgrad.networks.adapted import OUTPUT, Family
from stopgrad.parts.predictors.fixed_point import POWER, RIDGE

MIXTURES: dict[Layers, dict[Family, dict[str, float]]] = {
    # things that the network knows: its last layers
    "objects": {
        "transformer": {OUTPUT: 1, "4c1": 0.6, "3c2": 0.3},
        "convolutional": {OUTPUT: 1, "3c2": 0.5},
        "patches": {"1a6": 0.5},
    },
    # one unfamiliar thing in the middle: which pattern is where
    "shapes": {
        "transformer": {"2c2": 1, "3c2": 1, "4c1": 0.7, OUTPUT: 0.5},
        "convolutional": {"2c4": 1.5, "3c2": 1, "3a3": 0.7, OUTPUT: 0.3},
        "patches": {"1a6": 0.5, "1c3": 0.5},
    },
    # no place is special: how much there is of each pattern
    "textures": {
        "transformer": {"1a1": 0.7, "2a1": 1, "3a1": 1, "4a1": 0.7, "3c2": 0.7, OUTPUT: 1},
        "convolutional": {"1a1": 0.7, "2a1": 1, "3a1": 1, "3c2": 0.7, OUTPUT: 0.7},
        "patches": {"1a3": 0.7},
    },
}
"""The weight of each layer (see `stopgrad.networks.adapted`), after it is scaled to a total variance of 1."""
MINOR = 0.3
"""Factor for the weights of all sources but the first, for objects."""
WEIGHTINGS: dict[Layers, tuple[float, float]] = {
    "objects": (1.0, 1.25),
    "shapes": (RIDGE, POWER),
    "textures": (RIDGE, POWER),
}
"""The ridge and the power of the solver."""
VARIED, SYMMETRIC = 38.0, {"rotation": 0.012, "flip": 0.005}
"""Thresholds for the variety and the two asymmetries of `Traits`."""


class Traits(NamedTuple):
    """Statistics of some hundred images.

    Attributes:
        variety: the number of directions in which a pretrained network's vectors of them vary. It is high for
            things that the network knows. 0 without such a network.
        alignment: how much they agree in where their edges are; 0 if no place is special, at most 1.
        flip, rotation: how much they agree in how their features change when they are mirrored, or turned by
            90 degrees. This is 0 if the changed images could be from the same set, and at most 1.
    """

    variety: float = 0.0
    alignment: float = 0.0
    flip: float = 1.0
    rotation: float = 1.0

    @property
    def layers(self) -> Layers:
        """The layers that suit these images."""
        return "objects" if self.variety > VARIED else "shapes" if self.alignment > ALIGNED else "textures"

    @property
    def symmetries(self) -> tuple[str, ...]:
        """What seems not to matter, by the names of ``--ignore``."""
        return tuple(name for name, limit in SYMMETRIC.items() if getattr(self, name) < limit)


def weight_of(layers: Layers, source: int, family: Family, layer: str) -> float:
    """Return the weight of a layer of the source with this number; 0 if it is not used."""
    weight = MIXTURES[layers].get(family, {OUTPUT: 1.0}).get(layer, 0.0)
    return weight * MINOR if layers == "objects" and source else weight


def layers_of(family: Family) -> tuple[str, ...]:
    """Return all layers of a network that any mixture uses, its own vector first."""
    return OUTPUT, *sorted({layer for one in MIXTURES.values() for layer in one.get(family, ())} - {OUTPUT})


def variety(vectors: Tensor) -> float:
    """Return 1 / the mean squared cosine between centred vectors (N, D): K for K equal directions."""
    unit = normalize(vectors)
    return 1 / max(float(cosines(unit - unit.mean(0)).square().mean()), 1 / vectors.shape[1])
