"""The network of an adapted encoder: layers of frozen networks, pooled and joined, and a linear head.

It is built from its name, such as ``adapted/256/timm/resnet18@128[2c4,out]+patches@64[1a6]``: the width of
the vectors, and for each source its network, its image size and its layers. The layer ``out`` is the
network's own vector. ``2c4`` is the feature map at the second of four depths, of which the central half
(``c``, or ``a`` for all) is averaged over 4 x 4 cells. ``2r3`` averages it in three `RINGS` around its
middle. ``2m3`` averages it in and around each object of a block, see `stopgrad.networks.regions`.
``2o2`` averages it in an object and its rim, whose usual side follows the size, as in ``@48/20``; see
`stopgrad.networks.cutouts`.
``@224:16,16,16,16`` leaves out so many pixels of the encoder's image at the top, the bottom, the left and the
right. An ``r`` after the layers takes the signed square roots of their features, in which a few strong ones
dominate less. Stored runs depend on this meaning.

Shapes: B images, C channels, S image side, D joined features, N objects, G side of their masks.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Any, Literal, NamedTuple, cast

import torch
from torch import Tensor, nn
from torch.nn.functional import interpolate

from stopgrad._utils.devices import reraise_machine_failure
from stopgrad.errors import UsageError
from stopgrad.networks import regions
from stopgrad.networks.kernels import fast_kernels
from stopgrad.networks.patches import PatchEncoder

ADAPTED, OUTPUT, DEPTHS = "adapted/", "out", 4
Family = Literal["transformer", "convolutional", "patches", "opaque"]
"""Kinds of networks, by their feature maps. An opaque network shows none, only its own vector."""
_LAYER = r"(?:out|[1-4][ac][1-9]|[1-4]r3|[0-4]m3|0s1|[1-4]o2|0o1)"
_SOURCE = re.compile(
    r"(?P<network>\(.+\)|[^@~()]+)(?:~(?P<stem>imagenet|cifar-pooled|cifar))?@(?P<size>[1-9]\d*)"
    r"(?:/(?P<usual>[1-9]\d*))?"
    rf"(?::(?P<margins>\d+(?:,\d+){{3}}))?\[(?P<layers>{_LAYER}(?:,{_LAYER})*)\](?P<roots>r)?"
)
RINGS = (0.15, 0.35, 0.8)
"""The deviations of the Gaussian weights of a layer such as ``2r3``, as shares of half the side."""
Margins = tuple[int, ...]
"""Pixels at the top, the bottom, the left and the right."""
NO_MARGINS: Margins = (0, 0, 0, 0)
_UNSUPPORTED = (AssertionError, AttributeError, RuntimeError, TypeError, ValueError)
"""What a network of timm raises if it cannot give its feature maps."""


class SourceName(NamedTuple):
    """The part of an adapted encoder's name that describes one source."""

    network: str
    stem: str
    size: int
    layers: tuple[str, ...] = (OUTPUT,)
    margins: Margins = NO_MARGINS
    roots: bool = False
    usual: int = 0
    """The side of the usual object, if the source gets each object by itself."""

    @property
    def takes_blocks(self) -> bool:
        """Whether the layers describe the objects of a block, together or each by itself."""
        return self.layers[-1][1] in "mso" or bool(self.usual and self.layers == (OUTPUT,))

    def __str__(self) -> str:
        stem = "" if self.stem == "auto" else f"~{self.stem}"
        network = f"({self.network})" if re.search(r"[@(]", self.network) else self.network
        margins = f":{','.join(map(str, self.margins))}" if any(self.margins) else ""
        size = f"{self.size}/{self.usual}" if self.usual else self.size
        return f"{network}{stem}@{size}{margins}[{','.join(self.layers)}]{'r' * self.roots}"


def parse_name(name: str) -> tuple[int, list[SourceName]]:
    """Return the width and the sources of an adapted encoder; `UsageError` if the name has another form."""
    width, _, rest = name.removeprefix(ADAPTED).partition("/")
    parts: list[str] = []
    for part in rest.split("+"):  # a source that is itself adapted, or has arguments, stands in parentheses
        nested = parts and parts[-1].count("(") > parts[-1].count(")")
        parts.append(f"{parts.pop()}+{part}" if nested else part)
    found = [_SOURCE.fullmatch(part) for part in parts]
    if not width.isdecimal() or not all(found):
        raise UsageError(f"encoder.name: {name} is not a name that `stopgrad adapt` has written")
    return int(width), [_source_name(match) for match in found if match]


def is_cheap(name: str) -> bool:
    """Whether the name of an adapted encoder is that of a cheap one, as ``adapt --fast`` delivers."""
    return any(source.roots for source in parse_name(name)[1])


def _source_name(match: re.Match[str]) -> SourceName:
    return SourceName(
        match["network"].removeprefix("(").removesuffix(")"),
        match["stem"] or "auto",
        int(match["size"]),
        tuple(match["layers"].split(",")),
        tuple(map(int, match["margins"].split(","))) if match["margins"] else NO_MARGINS,
        bool(match["roots"]),
        int(match["usual"] or 0),
    )


def inside(images: Tensor, margins: Margins) -> Tensor:
    """Return images (..., S, S) without their margins."""
    top, bottom, left, right = margins
    return images[..., top : -bottom or None, left : -right or None] if any(margins) else images


def at_size(images: Tensor, size: int) -> Tensor:
    """Resize images (B, C, H, W) to a square, as a source does."""
    if images.shape[-2:] == (size, size):
        return images
    return interpolate(images, size, mode="bilinear", antialias=True)


class Source(nn.Module):
    """One network and the layers that are read from it: images (B, C, S, S) -> features (B, *) by layer.

    Images are resized to the network's size. ``scale`` and ``shift`` give them its normalisation.
    """

    scale: Tensor
    shift: Tensor
    precision: str | None = None
    """How the network is run, see `set_precision`. Resizing and pooling are always in float32."""
    _needed: list[int] | None = None
    """The feature maps up to the last one in use, if the network can stop there."""
    _channels: Sequence[int] = ()
    """The width of the network's own vector and the channels at each depth, if these are known."""

    def __init__(self, name: SourceName, network: nn.Module, channels: int) -> None:
        super().__init__()
        self.name = name
        self.network: Any = network.eval()
        self.register_buffer("scale", torch.ones(channels, 1, 1))
        self.register_buffer("shift", torch.zeros(channels, 1, 1))
        self.family, self._indices, self._channels = _family(network, self._example())
        self.use(name.layers)

    @torch.no_grad()
    def use(self, layers: Sequence[str]) -> None:
        """Choose the layers that are read. If it can, the network stops after the last of them."""
        self.name, self._needed = self.name._replace(layers=tuple(layers)), None
        if OUTPUT in layers or not self._indices:
            return
        unused = DEPTHS - max(int(layer[0]) for layer in layers)
        needed = self._indices[: max(1, len(self._indices) - unused)]
        try:
            early = _first_maps(self.network, self._example(), needed)
        except _UNSUPPORTED as error:
            reraise_machine_failure(error)
            return
        # some networks normalise whichever map comes last
        _, whole = _intermediates(self.network, self._example(), self._indices)
        if len(early) == len(needed) and all(map(torch.allclose, early, whole)):
            self._needed = needed

    def forward(self, images: Tensor) -> list[Tensor]:
        """Return the features of each layer in the name."""
        return self.of_window(inside(images, self.name.margins))

    def of_window(self, images: Tensor) -> list[Tensor]:
        """Do `forward` for images whose margins are cut off already."""
        if self.name.takes_blocks:
            return self.of_objects(*regions.as_blocks(images, self.name.size))
        vector, maps = self._outputs(images)
        features = [vector if layer == OUTPUT else _pooled(maps, layer) for layer in self.name.layers]
        if self.name.roots:  # the bound keeps the gradient at 0 finite
            return [one.sign() * one.abs().clamp(min=1e-12).sqrt() for one in features]
        return features

    def of_objects(self, blocks: Tensor, masks: Tensor) -> list[Tensor]:
        """Return the features (N, *) of each layer, for masks (N, G, G) in one block, or in one each."""
        (_, maps), weights = self._outputs(blocks), regions.regions_of(masks)
        plain = {regions.PIXELS: regions.colours(blocks, weights), regions.SHAPE: regions.shapes(masks)}
        return [
            plain[layer] if layer in plain else regions.averages(maps[int(layer[0]) - 1], weights)
            for layer in self.name.layers
        ]

    def _outputs(self, images: Tensor) -> tuple[Tensor, list[Tensor]]:
        """Do `_maps` for images of any size, in the source's precision."""
        if self.precision is not None:  # resizing rounds by the layout, and bfloat16 would magnify that
            images = images.contiguous(memory_format=torch.channels_last)
        images = at_size(images, self.name.size) * self.scale + self.shift
        with fast_kernels(self.precision, images.device):
            vector, maps = self._maps(images)
        if self.precision == "bf16":
            vector, maps = vector.float(), [one.float() for one in maps]
        return vector, maps

    @torch.no_grad()
    def widths(self) -> list[int]:
        """Return the number of features of each layer."""
        if not self._channels:
            return [features.shape[1] for features in self.of_window(self._example())]
        plain = {
            OUTPUT: self._channels[0],
            regions.PIXELS: 2 * regions.REGIONS * len(self.scale),
            regions.SHAPE: 4,
        }
        return [
            plain.get(layer) or self._channels[int(layer[0])] * _places(layer) for layer in self.name.layers
        ]

    def _example(self) -> Tensor:
        shape = (1, len(self.scale), self.name.size, self.name.size)
        return torch.randn(shape, generator=torch.Generator().manual_seed(0)).to(self.scale.device)

    def _maps(self, images: Tensor) -> tuple[Tensor, list[Tensor]]:
        """Return the network's own vectors, and its feature maps at the four depths."""
        network = self.network
        if self.family == "opaque":
            return network(images), []
        if isinstance(network, PatchEncoder):
            answers, channels = network.answers(images), 2 * network.filters.out_channels
            cells = round((network.linear.in_features / channels) ** 0.5)
            return network.linear(answers), [answers.unflatten(1, (channels, cells, cells))] * DEPTHS
        if self._needed is None:
            vector, maps = _intermediates(network, images, self._indices)
        else:
            vector, maps = images.new_empty(0), _first_maps(network, images, self._needed)
        return vector, [maps[0]] * (DEPTHS - len(self._indices)) + maps


class Joined(nn.ModuleList):
    """Several sources side by side: images (B, C, S, S) -> features (B, D)."""

    def forward(self, images: Tensor) -> Tensor:
        """Return the features of all layers of all sources, in order."""
        return torch.cat([features for source in self for features in source(images)], dim=1)

    def of_window(self, images: Tensor) -> Tensor:
        """Do `forward` for images whose margins are cut off already."""
        sources = cast(Iterable[Source], self)
        return torch.cat([features for source in sources for features in source.of_window(images)], dim=1)

    def of_objects(self, blocks: Tensor, masks: Tensor) -> Tensor:
        """Return the features (N, D) of the objects of a block."""
        sources = cast(Iterable[Source], self)
        return torch.cat([own for source in sources for own in source.of_objects(blocks, masks)], dim=1)

    @property
    def block_size(self) -> int:
        """The side at which the sources take blocks; 0 if they take none."""
        names = [source.name for source in cast(Iterable[Source], self)]
        return max(name.size * name.takes_blocks for name in names)

    @property
    def usual(self) -> int:
        """The side of the usual object, if the sources get each by itself; else 0."""
        return cast(Source, self[0]).name.usual


class Adapted(nn.Module):
    """Sources, and the linear head on their centred features. ``name`` builds the same network again."""

    centre: Tensor

    def __init__(self, sources: Sequence[Source], width: int) -> None:
        super().__init__()
        self.name = f"{ADAPTED}{width}/{'+'.join(str(source.name) for source in sources)}"
        self.sources = Joined(sources)
        self.register_buffer("centre", torch.zeros(sum(sum(source.widths()) for source in sources)))
        self.head = nn.Linear(len(self.centre), width)

    def forward(self, images: Tensor) -> Tensor:
        """Return the vectors (B, width) of normalised images (B, C, S, S)."""
        vectors: Tensor = self.head(self.sources(images) - self.centre)
        return vectors

    def of_objects(self, blocks: Tensor, masks: Tensor) -> Tensor:
        """Return the vectors (N, width) of the objects of a block."""
        vectors: Tensor = self.head(self.sources.of_objects(blocks, masks) - self.centre)
        return vectors


def set_precision(module: nn.Module, precision: str | None) -> None:
    """Let all pretrained networks of the sources in a module use the `fast_kernels` for "fp32" or "bf16".

    None, with which a source is built, stands for PyTorch's usual operations. Only those can be exported, and
    have gradients.
    """
    for source in module.modules():
        if isinstance(source, Source) and not isinstance(source.network, PatchEncoder | Adapted):
            source.precision = precision
            source.to(memory_format=torch.channels_last if precision else torch.contiguous_format)


def _places(layer: str) -> int:
    return int(layer[2]) if layer[1] in "rm" else int(layer[2]) ** 2


def _pooled(maps: Sequence[Tensor], layer: str) -> Tensor:
    own = maps[int(layer[0]) - 1]
    return pool_rings(own) if layer[1] == "r" else pool(own, layer[1] == "c", int(layer[2]))


def pool_rings(maps: Tensor) -> Tensor:
    """Average maps (B, F, H, W) with each of the weights `RINGS`: (B, F 3). Turning them changes nothing."""

    def shares(side: int) -> Tensor:
        at = (torch.arange(4 * side, device=maps.device) + 0.5) / (2 * side) - 1  # four places in each pixel
        bells = torch.stack([(-((at / deviation) ** 2) / 2).exp() for deviation in RINGS], 1)
        return bells.reshape(side, 4, -1).sum(1) / bells.sum(0)

    weights = shares(maps.shape[2])[:, None] * shares(maps.shape[3])[None]
    return (maps.flatten(2) @ weights.flatten(0, 1).to(maps.dtype)).flatten(1)


def pool(maps: Tensor, central: bool, cells: int) -> Tensor:
    """Average maps (B, F, H, W), or their central half, over a grid of cells: (B, F cells cells).

    A pixel on the border of a cell counts by its area. Adaptive pooling would not do that, and neither ONNX
    nor MPS has it for all sizes.
    """

    def shares(side: int) -> Tensor:
        start, length = (side / 4, side / 2 / cells) if central else (0, side / cells)
        begins = start + length * torch.arange(cells, device=maps.device)
        pixels = torch.arange(side, device=maps.device, dtype=begins.dtype)[:, None]
        overlap = torch.minimum(begins + length, pixels + 1) - torch.maximum(begins, pixels)
        return overlap.clamp(min=0) / length

    height, width = maps.shape[2:]
    rows = shares(height)
    columns = rows if width == height else shares(width)
    weights = rows[:, None, :, None] * columns[None, :, None, :]
    return (maps.flatten(2) @ weights.reshape(height * width, -1).to(maps.dtype)).flatten(1)


def _intermediates(network: Any, images: Tensor, indices: list[int] | None) -> tuple[Tensor, list[Tensor]]:
    """Return a network's own vectors and its feature maps: those of ``indices``, or all."""
    if not isinstance(network, nn.Sequential):
        last, maps = network.forward_intermediates(images, indices=indices, norm=True, output_fmt="NCHW")
        return network.forward_head(last), maps
    maps = []
    for layer in network:
        images = layer(images)
        if isinstance(layer, nn.ReLU) and images.ndim == 4:
            maps.append(images)
    return images, maps if indices is None else [maps[i] for i in indices]


def _first_maps(network: Any, images: Tensor, indices: list[int]) -> list[Tensor]:
    """Return the feature maps ``indices``, without running the layers after them."""
    if isinstance(network, nn.Sequential):
        ends = [place for place, layer in enumerate(network) if isinstance(layer, nn.ReLU)]
        return _intermediates(nn.Sequential(*list(network)[: ends[indices[-1]] + 1]), images, indices)[1]
    maps: list[Tensor] = network.forward_intermediates(
        images, indices=indices, norm=True, output_fmt="NCHW", stop_early=True, intermediates_only=True
    )
    return maps


@torch.no_grad()
def _family(network: nn.Module, example: Tensor) -> tuple[Family, list[int], list[int]]:
    """Return the kind of a network, which of its feature maps are the depths, and `Source._channels`."""
    if isinstance(network, PatchEncoder):
        return "patches", [], [network.linear.out_features, *[2 * network.filters.out_channels] * DEPTHS]
    try:
        vector, maps = _intermediates(network, example, None)
        usable = bool(maps) and torch.allclose(vector, network(example), rtol=1e-3, atol=1e-4)
    except _UNSUPPORTED as error:
        reraise_machine_failure(error)
        usable = False
    if not usable:
        return "opaque", [], []
    family: Family = "transformer" if maps[0].shape == maps[-1].shape else "convolutional"
    if family == "transformer":
        indices = sorted({(len(maps) * (depth + 1) - 1) // DEPTHS for depth in range(DEPTHS)})
    else:
        indices = list(range(len(maps)))[-DEPTHS:]
    depths = indices[:1] * (DEPTHS - len(indices)) + indices
    return family, indices, [vector.shape[1], *(maps[index].shape[1] for index in depths)]
