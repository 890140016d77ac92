"""The first stages of a ResNet, as a network of its own.

Later stages hold most of the weights and know ImageNet's objects. Without them, the network is small and
learns other images quickly. timm builds it as a ResNet whose later stages have no blocks, so it also loads
the exported model. The stages can end in a square linear layer, which timm takes for a classifier.
"""

from collections.abc import Mapping
from functools import cache
from typing import Any

import torch
from torch import nn

from stopgrad.errors import UsageError
from stopgrad.networks.timm_names import STAGES, TIMM_PREFIX, arguments_of, split_name, with_arguments

LAYERS = tuple(f"layer{number}" for number in range(1, STAGES + 1))
CHANNELS = (64, 128, 256, 512)
"""timm's default for the stages of a ResNet."""


def has_stages(name: str) -> bool:
    """Whether an encoder is one of timm's ResNets.

    >>> has_stages("resnet18"), has_stages("timm/resnet50.a1_in1k"), has_stages("timm/vit_tiny_patch16_224")
    (True, True, False)
    """
    return (name in ("resnet18", "resnet50") or name.startswith(TIMM_PREFIX)) and bool(_blocks(name))


def stages_of(name: str | None) -> int | None:
    """Return the number of stages that a name asks for; None for the whole network."""
    return arguments_of(name).get("stages")


def with_stages(name: str, stages: Any) -> str:
    """Return the name of the first stages of a ResNet. All `STAGES` give the whole network.

    >>> with_stages("resnet18", 2), with_stages("timm/resnet18(stages=2)", 4)
    ('timm/resnet18(stages=2)', 'timm/resnet18')

    Raises:
        UsageError: for another kind of network, or an impossible number.
    """
    if not has_stages(name):
        raise _no_resnet(name)
    if stages == STAGES and stages_of(name) is None:
        return name
    model, arguments = split_name(name)
    arguments["stages"] = None if stages == STAGES else stages
    if stages == STAGES:
        arguments.pop("linear", None)
    named = with_arguments(f"{TIMM_PREFIX}{model}", arguments)
    split_name(named)  # checks the number
    return named


def has_linear(name: str) -> bool:
    """Whether an encoder is the first stages of a ResNet, with a linear layer after them."""
    return "linear" in arguments_of(name)


def with_linear(name: str, linear: bool = True) -> str:
    """Return the name of some first stages with their linear layer, or without it.

    >>> with_linear("timm/resnet18(stages=2)")
    'timm/resnet18(linear=True,stages=2)'
    """
    model, arguments = split_name(name)
    return with_arguments(f"{TIMM_PREFIX}{model}", {**arguments, "linear": linear or None})


def encoder_with(encoder: Mapping[str, Any], stages: Any) -> dict[str, str]:
    """Return the changes to the fields of `EncoderSettings` that keep these stages; see `with_stages`."""
    if not isinstance(name := encoder.get("name"), str):
        raise UsageError("stages: needs a ResNet; add --model resnet18, or --weights that name their network")
    if (cut := with_stages(name, stages)) == name:
        return {}
    if (stem := encoder.get("stem", "auto")) not in ("auto", "imagenet"):
        raise UsageError(f"stages: a ResNet with the stem '{stem}' cannot be cut short; remove it")
    return {"name": cut, "stem": "auto"}


def whole(name: str) -> str:
    """Return the name of an encoder with all its stages."""
    return name if stages_of(name) is None else with_stages(name, STAGES)


def left_out(name: str) -> tuple[str, ...]:
    """Return timm's names of the stages that an encoder lacks."""
    return LAYERS[stages_of(name) or STAGES :]


def check_frozen(name: str, frozen: int) -> None:
    """Raise a `ValueError` unless an encoder has more stages than the ``frozen`` ones."""
    if not has_stages(name) or frozen >= (stages_of(name) or STAGES):
        raise ValueError(
            f"frozen_stages: needs a ResNet with more stages than {frozen}, not {name}; set it to 0"
        )


def freeze(resnet: nn.Module, count: int) -> None:
    """Stop the training of the weights of the first ``count`` stages, and of all before them."""
    for name, child in resnet.named_children():
        if name == LAYERS[count]:
            return
        child.requires_grad_(False)


def for_timm(name: str) -> dict[str, Any]:
    """Return timm's arguments in place of ours for the first stages; `UsageError` if it is no ResNet.

    >>> for_timm("timm/resnet18(stages=2)")
    {'layers': [2, 2, 0, 0], 'channels': [64, 128, 128, 128]}
    """
    if (stages := stages_of(name)) is None:
        return {}
    if not (blocks := _blocks(name)):
        raise _no_resnet(name)
    channels, empty = arguments_of(name).get("channels", CHANNELS)[:stages], STAGES - stages
    # timm takes the width of the vectors from the last stage, even if that is empty
    cut = {"layers": [*blocks[:stages], *[0] * empty], "channels": [*channels, *[channels[-1]] * empty]}
    if not has_linear(name):
        return cut
    return {**cut, "num_classes": channels[-1] * _skeleton(name).get_submodule("layer1.0").expansion}


@cache
def _blocks(name: str) -> tuple[int, ...]:
    """Return the number of blocks in each stage of the whole network; empty if it is no ResNet."""
    import timm

    model, arguments = split_name(name)
    if not timm.models.is_model_in_modules(model, ["resnet"]):
        return ()
    if "layers" in arguments:
        return tuple(arguments["layers"])
    return tuple(len(getattr(_skeleton(name), layer)) for layer in LAYERS)


@cache
def _skeleton(name: str) -> Any:
    """Return the whole network, without memory for its weights."""
    import timm

    with torch.device("meta"):
        return timm.create_model(split_name(name)[0].partition(".")[0])


def _no_resnet(name: str) -> UsageError:
    return UsageError(f"stages: only ResNets can be cut short, not {name}; remove it, or choose a ResNet")
