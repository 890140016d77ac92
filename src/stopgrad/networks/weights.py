"""Load trained weights from other libraries into our encoders.

Supported are files and folders of timm, torchvision, transformers, DINO, lightly, solo-learn,
stable-pretraining and similar libraries. Code in them is never run. Only exact matches are accepted: every
weight and statistic of the encoder must be found with its shape, and the file must hold no other weights of
that encoder.
"""

import json
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import accumulate
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

from torch import Tensor, nn

from stopgrad.errors import UsageError, first_line, require
from stopgrad.networks.encoders import RESNETS, SMALL, TIMM_PREFIX, Encoder, patch_size, timm_call
from stopgrad.networks.weight_files import DESCRIPTIONS, FILES, locate

PRETRAINED = "pretrained"
"""Name for the weights that timm itself provides for a network."""
HEADS = {
    *("fc", "head", "heads", "classifier", "linear", "pooler"),
    *("projector", "projection_head", "predictor", "prediction_head"),
}
"""Layers that a checkpoint may hold besides the encoder, because they come after the features."""
SLOW = ("momentum", "teacher", "target", "ema", "encoder_k")
"""Words in the prefix of a target network, which is not the network that learns."""
COUNTER = "num_batches_tracked"
BILINEAR = 2
"""Pillow's number for bilinear interpolation, which transformers stores."""
VIT_SIZES: dict[tuple[Any, ...], str] = {
    (192, 12, 3): "tiny",
    (384, 12, 6): "small",
    (768, 12, 12): "base",
    (1024, 24, 16): "large",
}
"""timm's names of vision transformers by their width, number of layers and number of attention heads."""
RESNET_DEPTHS: dict[tuple[Any, ...], int] = {
    ("basic", 2, 2, 2, 2): 18,
    ("basic", 3, 4, 6, 3): 34,
    ("bottleneck", 3, 4, 6, 3): 50,
    ("bottleneck", 3, 4, 23, 3): 101,
    ("bottleneck", 3, 8, 36, 3): 152,
}
"""Depths of ResNets by their kind of block and the number of blocks in each stage."""


class Layout(NamedTuple):
    """How another library names the weights of a network that timm builds.

    ``rename`` maps timm's key to the other library's. ``relu``: an activation follows the first batch norm.
    """

    name: str
    rename: Callable[[str], str]
    relu: bool = True


class Match(NamedTuple):
    """Where an encoder was found in a checkpoint: prefix, layout and number of its keys found."""

    prefix: str
    layout: Layout
    found: int

    def key(self, own: str) -> str:
        """Return the checkpoint's key for a key of the encoder."""
        return self.prefix + self.layout.rename(own)


def timm_weights(encoder: Encoder) -> dict[str, Tensor]:
    """Return timm's own weights for the network of an encoder, from its cache or the Hugging Face hub.

    Raises:
        UsageError: if timm has none, or cannot download them.
    """
    name = encoder.settings.name
    if name in SMALL or not hasattr(encoder.body, "pretrained_cfg"):
        raise UsageError(
            f"timm has no weights for {name}; choose one of timm's networks with --model timm/NAME"
        )
    called, arguments = timm_call(name, encoder.channels, encoder.image_size)
    try:
        network = require("timm", "vision").create_model(called, **{**arguments, "pretrained": True})
    except Exception as error:  # the libraries that download may raise any error
        raise UsageError(f"timm's weights of {name} could not be downloaded ({first_line(error)})") from None
    return dict(network.state_dict())


# ---- finding an encoder's keys


def find(
    source: object, encoder: Encoder, weights: Mapping[str, Tensor], model: str
) -> tuple[Match, tuple[str, ...]]:
    """Find the encoder that was trained, and the prefixes of other complete copies of it in the checkpoint.

    ``source`` and ``model`` name the file and the network in error messages.

    Raises:
        UsageError: if a key of the encoder is missing; the message names the first one.
    """
    names = list(needed(encoder))
    matches = [m for layout in _layouts(encoder.body) for m in _matches(layout, names, weights)]
    complete = sorted((m for m in matches if m.found == len(names)), key=_preference)
    if not complete:
        _refuse(source, max(matches, key=lambda m: m.found, default=None), names, weights, model)
    others = {m.prefix for m in complete} - {complete[0].prefix}
    return complete[0], tuple(sorted(others))


def needed(encoder: Encoder) -> dict[str, Tensor]:
    """Return the state that determines the features: all except batch norm's counters."""
    return {key: w for key, w in encoder.body.state_dict().items() if not key.endswith(COUNTER)}


def _layouts(body: nn.Module) -> tuple[Layout, ...]:
    """Return the possible layouts of a network: several for ResNets, only timm's for others."""
    plain = Layout("by name", lambda key: key)
    if not (hasattr(body, "conv1") and hasattr(body, "layer4")):
        return (plain,)
    children = {"conv1": 0, "bn1": 1, "layer1": 4, "layer2": 5, "layer3": 6, "layer4": 7}
    lightly = {name: i for i, name in enumerate(children)}
    return (
        plain,
        # torchvision's and timm's children in nn.Sequential, as in lightly's examples
        Layout("by number of the child", lambda key: _numbered(key, children)),
        Layout("by name, with 'shortcut'", _shortcut),
        # lightly's ResNetGenerator: its children lack the first activation of its forward pass
        Layout("by number, with 'shortcut'", lambda key: _shortcut(_numbered(key, lightly)), relu=False),
    )


def _numbered(key: str, numbers: Mapping[str, int]) -> str:
    first, _, rest = key.partition(".")
    return f"{numbers[first]}.{rest}" if first in numbers else key


def _shortcut(key: str) -> str:
    return key.replace(".downsample.", ".shortcut.")


def _matches(layout: Layout, names: list[str], weights: Mapping[str, Tensor]) -> Iterator[Match]:
    theirs = {layout.rename(key) for key in names}
    counts: Counter[str] = Counter()
    for key in weights:
        words = key.split(".")
        starts = [0, *accumulate(len(word) + 1 for word in words[:-1])]
        counts.update(key[:start] for start in starts if key[start:] in theirs)
    for prefix, found in counts.items():
        yield Match(prefix, layout, found)


def _preference(match: Match) -> tuple[bool, int, str]:
    """Sort key: first the networks that learn, then the shortest prefix."""
    slow = any(word in match.prefix.lower() for word in SLOW)
    return slow, len(match.prefix), match.prefix


def _refuse(
    source: object, best: Match | None, names: list[str], weights: Mapping[str, Tensor], model: str
) -> NoReturn:
    found = 0 if best is None else best.found
    message = f"{source}: {found} of {len(names)} keys of {model} found"
    if best is not None:
        absent = next(key for key in map(best.key, names) if key not in weights)
        message += f" under '{best.prefix}', the first missing is '{absent}'"
    begins = sorted({first_name(key, "") for key in weights})
    raise UsageError(
        f"{message}; the names in the file begin with {', '.join(begins[:8])}; "
        "set --model to the network that was trained"
    )


# ---- filling an encoder


def load(
    source: object, encoder: Encoder, weights: Mapping[str, Tensor], match: Match, model: str, size: str
) -> None:
    """Load the weights that `find` has matched into the encoder.

    ``source``, ``model`` and ``size`` name the file, the network and the flag for the image size in errors.

    Raises:
        UsageError: if a shape differs, or the checkpoint's encoder has more keys than the model.
    """
    own = needed(encoder)
    for key, wanted in own.items():
        theirs = weights[match.key(key)]
        if theirs.shape != wanted.shape:
            differ = sum(weights[match.key(k)].shape != w.shape for k, w in own.items())
            raise UsageError(
                f"{source}: {differ} of {len(own)} keys of {model} have another shape, the first is "
                f"'{match.key(key)}', {tuple(theirs.shape)} and not {tuple(wanted.shape)}; set --model to "
                f"the network that was trained, or change {size}"
            )
    known = {match.key(key) for key in own}
    heads = HEADS | _classifiers(encoder.body)
    more = [
        key for key in weights
        if key.startswith(match.prefix) and key not in known and not key.endswith(COUNTER)
        and not _is_head(key.removeprefix(match.prefix), heads)
    ]  # fmt: skip
    if match.prefix == "":  # the checkpoint may hold other networks
        own_names = {key.partition(".")[0] for key in known}
        more = [key for key in more if key.partition(".")[0] in own_names]
    if more:
        raise UsageError(
            f"{source}: its encoder has {len(more)} key{'s' * (len(more) > 1)} that {model} does not have, "
            f"such as '{more[0]}'; set --model to the network that was trained"
        )
    state = encoder.body.state_dict()
    state |= {key: weights[match.key(key)].to(state[key].dtype) for key in own}
    encoder.body.load_state_dict(state, strict=True)


def fill(source: object, encoder: Encoder, weights: Mapping[str, Tensor]) -> str:
    """Start an encoder from weights of the same network, trained with any image size and any channels.

    The first layer is adapted to the number of channels, and position embeddings to the size, as in timm.
    Names that timm can convert, such as those in the authors' own files, work too.

    If an error is raised, the encoder stays unchanged. ``source`` names the file in messages.

    Returns:
        One line on what matched and what was left out.

    Raises:
        UsageError: as in `find` and `load`.
    """
    model, size = encoder.settings.name, "encoder.stem or view_size"
    try:
        match, others = find(source, encoder, weights, model)
    except UsageError as misfit:
        weights = _converted(weights, encoder.body)
        try:
            match, others = find(source, encoder, weights, model)
        except UsageError:
            raise misfit from None
    if not match.layout.relu:
        raise UsageError(
            f"{source}: a ResNet of lightly's ResNetGenerator, which lacks the first activation of timm's "
            "ResNet; start from a ResNet of torchvision or timm"
        )
    own = needed(encoder)
    fitted = _for_channels({key: weights[match.key(key)] for key in own}, own)
    if any(fitted[key].shape != own[key].shape for key in own):
        fitted = {**fitted, **_converted(fitted, encoder.body)}
    load(source, encoder, {**weights, **{match.key(key): fitted[key] for key in own}}, match, model, size)
    left = [*(prefix.rstrip(".") for prefix in others), *ignored(encoder, weights, match, others)]
    place = f" under '{match.prefix.rstrip('.')}'" if match.prefix else ""
    rest = f"; left out: {', '.join(left)}" if left else ""
    return f"{match.found} of {len(own)} weights of {model} taken from {source}{place}{rest}"


def ignored(
    encoder: Encoder, weights: Mapping[str, Tensor], match: Match, others: tuple[str, ...]
) -> tuple[str, ...]:
    """Return the first names of weights that belong neither to the encoder nor to another copy of it."""
    known = {match.key(key) for key in needed(encoder)}
    left = {
        (match.prefix if key.startswith(match.prefix) else "", key)
        for key in weights
        if key not in known and not key.endswith(COUNTER) and not key.startswith(others)
    }
    return tuple(sorted({prefix + first_name(key, prefix) for prefix, key in left}))


def first_name(key: str, prefix: str) -> str:
    """Return the first part of a dotted key, after a prefix."""
    return key.removeprefix(prefix).partition(".")[0]


def _is_head(key: str, heads: Iterable[str]) -> bool:
    return any(key == head or key.startswith(f"{head}.") for head in heads)


def _classifiers(body: nn.Module) -> set[str]:
    """Return timm's names of a model's classifier. Our encoders are built without it."""
    names = getattr(body, "default_cfg", {}).get("classifier") or ()
    return {names} if isinstance(names, str) else set(names)


def _for_channels(weights: dict[str, Tensor], own: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Adapt the first convolution of the weights to the number of channels of our encoder."""
    first = next((key for key, w in own.items() if w.ndim == 4), None)
    if first is None or weights[first].ndim != 4 or weights[first].shape[1] == own[first].shape[1]:
        return weights
    adapt = require("timm.models", "vision").adapt_input_conv
    return weights | {first: adapt(own[first].shape[1], weights[first], weights[first].shape[1])}


def _converted(weights: Mapping[str, Tensor], body: nn.Module) -> Mapping[str, Tensor]:
    """Let timm convert the weights to fit a network, from the authors' names or from another image size."""
    convert = getattr(sys.modules[type(body).__module__], "checkpoint_filter_fn", None)
    try:
        return weights if convert is None else dict(convert(dict(weights), body))
    except (AssertionError, AttributeError, KeyError, RuntimeError, ValueError):  # from another network
        return weights


# ---- which input the network of some weights expects


def input_of(source: str, name: str | None) -> dict[str, Any]:
    """Return what is known about a network without reading its weights.

    Args:
        source: `PRETRAINED`, a file, a folder, or a model of the hub (see `locate`).
        name: the encoder's name, as in `EncoderSettings`, if it is already chosen.

    Returns:
        ``encoder`` (its settings), ``mean`` and ``std`` (one number per channel, for images in [0, 1]),
        ``size`` (pixels), ``resize`` (the fields of `Resize`), and ``patch``, the side of the patches that a
        transformer cuts images into. They come from the ``config.json`` next to the weights, or else from
        timm. A bare file for `RESNETS` counts as torchvision's. What is unknown is left out.

    Raises:
        UsageError: if ``config.json`` is not valid JSON; see also `locate`.
    """
    path = locate(source)
    folder = path if path.is_dir() else path.parent if path.name in FILES else None
    config, pictures = (_json(folder, file) for file in DESCRIPTIONS)
    known: dict[str, Any] = {}
    if "architecture" in config:
        ours = config.get("stopgrad", {}).get("encoder")
        known["encoder"] = ours or {"name": f"{TIMM_PREFIX}{config['architecture']}"}
    elif (same := _timm_name(config)) is not None:
        known["encoder"] = {"name": f"{TIMM_PREFIX}{same}"}
    name = name or known.get("encoder", {}).get("name")
    published = f"{name}.tv_in1k" if name in RESNETS and source != PRETRAINED else name
    shown = config.get("pretrained_cfg") or _timm_knows(published)
    known |= {key: shown[key] for key in ("mean", "std") if shown.get(key)}
    if shown.get("input_size"):
        known["size"] = shown["input_size"][-1]
    if "image_mean" in pictures:
        known |= {"mean": pictures["image_mean"], "std": pictures["image_std"]}
    if size := _side(pictures.get("crop_size") or config.get("image_size")):
        known["size"] = size
    if name and (patch := patch_size(name)):
        known["patch"] = patch
    if resize := _resize_of(shown, pictures):
        known["resize"] = resize
    return known


def _resize_of(timm: Mapping[str, Any], processor: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of `Resize` from the image processor of transformers, or else from timm's settings.

    Other interpolations, which are rare, become bicubic.
    """
    if processor:
        bilinear, crop = processor.get("resample", BILINEAR) == BILINEAR, processor.get("crop_pct")
        whole, kept = _side(processor.get("size")), _side(processor.get("crop_size"))
        if processor.get("do_center_crop") and whole and kept:
            crop = kept / whole
    elif "interpolation" in timm:
        bilinear, crop = timm["interpolation"] == "bilinear", timm.get("crop_pct")
    else:
        return {}
    return {"interpolation": "bilinear" if bilinear else "bicubic", "crop": min(crop or 1.0, 1.0)}


def _side(size: Any) -> int | None:
    """Return the pixels of a size as transformers writes it: a number, or a dictionary."""
    side = size.get("shortest_edge", size.get("height")) if isinstance(size, dict) else size
    return side if isinstance(side, int) else None


def _timm_name(config: Mapping[str, Any]) -> str | None:
    """Return timm's name for a ViT, DINOv2 or ResNet of transformers; None if timm has no equal network."""
    kind, activation = config.get("model_type"), config.get("hidden_act")
    if kind in ("vit", "dinov2") and activation == "gelu":
        shape = tuple(config.get(key) for key in ("hidden_size", "num_hidden_layers", "num_attention_heads"))
        name = f"vit_{VIT_SIZES.get(shape)}_patch{config.get('patch_size')}_{224 if kind == 'vit' else kind}"
    elif kind == "resnet" and activation == "relu":
        if config.get("downsample_in_first_stage") or config.get("downsample_in_bottleneck"):
            return None  # the weights would fit, but the strides differ
        name = f"resnet{RESNET_DEPTHS.get((config.get('layer_type'), *config.get('depths', ())))}"
    else:
        return None
    return name if require("timm", "vision").is_model(name) else None


def _timm_knows(name: str | None) -> Mapping[str, Any]:
    if name is None or name in SMALL:
        return {}
    found = require("timm", "vision").get_pretrained_cfg(name.removeprefix(TIMM_PREFIX))
    return {} if found is None else dict(found.to_dict())


def _json(folder: Path | None, name: str) -> dict[str, Any]:
    if folder is None or not (folder / name).is_file():
        return {}
    try:
        content = json.loads((folder / name).read_text(encoding="utf-8"))
    except ValueError as error:
        raise UsageError(f"{folder / name}: not JSON ({first_line(error)})") from None
    return content if isinstance(content, dict) else {}
