"""What users' own networks return, and what keeps them from becoming a good encoder."""

from collections.abc import Mapping

from torch import Tensor, nn

from stopgrad.errors import UsageError

_OUTPUTS = ("image_embeds", "pooler_output", "last_hidden_state", "logits")
"""The entries of transformers' outputs that stand for an image, the best first."""
_HEADS = ("fc", "classifier", "head", "heads", "last_linear")
"""What torchvision, timm and transformers call the layers that give classes."""
_FEW = 16
"""A last layer of any other name is taken for a head if it has fewer outputs."""


def vectors_in(output: object) -> Tensor:
    """Return the vectors (B, D) in a network's output: a tensor, or a tuple or mapping of tensors.

    Without a pooled entry, tokens (B, T, D) or maps (B, D, H, W) are averaged.
    """
    if isinstance(output, Tensor):  # without their last layer, torchvision's networks give (B, D, 1, 1)
        return output.flatten(1) if output.shape[2:] == (1, 1) else output
    if isinstance(output, Mapping):
        entries = [output[name] for name in _OUTPUTS if output.get(name) is not None][:1]
        entries = entries or (list(output.values()) if len(output) == 1 else [])
    else:
        entries = list(output) if isinstance(output, tuple | list) else []
    tensors = [vectors_in(one) for one in entries if isinstance(one, Tensor) and 2 <= one.ndim <= 4]
    if not tensors:
        raise UsageError(
            f"model: must return a tensor (batch, features), not {type(output).__name__}; wrap it in a "
            "module that returns the features"
        )
    if pooled := [one for one in tensors if one.ndim == 2]:
        return pooled[0]
    return tensors[0].mean(1) if tensors[0].ndim == 3 else tensors[-1].mean((2, 3))  # maps grow deeper


def doubts_about(module: nn.Module | None) -> list[str]:
    """Return warnings about a network that is to be trained. Both faults may be intended, so they stay."""
    if module is None:
        return []
    doubts, weights = [], list(module.parameters())
    if weights and not any(weight.requires_grad for weight in weights):
        doubts.append(
            "model: all its weights are frozen, so the encoder will not learn; call model.requires_grad_() "
            "first to train it"
        )
    if (head := _head_of(module)) is not None:
        name, width = head
        place = f"model[{name}]" if name.isdecimal() else f"model.{name}"
        advice = (
            "model.reset_classifier(0)" if hasattr(module, "reset_classifier") else f"{place} = nn.Identity()"
        )
        doubts.append(
            f"model: its last layer looks like a head for {width:,} classes, so the vectors would have only "
            f"these {width:,} numbers; remove it first with {advice}"
        )
    return doubts


def _head_of(module: nn.Module) -> tuple[str, int] | None:
    """Return the name of the child that gives classes, and their number."""
    children = dict(module.named_children())
    last = list(children)[-1:] if isinstance(module, nn.Sequential) else []
    for name in [*(name for name in _HEADS if name in children), *last]:
        layers = [one for one in children[name].modules() if isinstance(one, nn.Linear | nn.Conv2d)]
        if not layers:
            continue
        width = layers[-1].out_features if isinstance(layers[-1], nn.Linear) else layers[-1].out_channels
        gives_classes = getattr(module, "num_classes", None) != 0 and name in _HEADS
        if gives_classes or (isinstance(layers[-1], nn.Linear) and width < _FEW):
            return name, width
    return None
