"""Find the network of timm that computes the same as a model of transformers, from its ``config.json``.

Defaults are those of transformers, whose files may leave them out.
"""

from collections.abc import Callable, Mapping
from typing import Any

from stopgrad.networks.timm_names import TIMM_PREFIX, with_arguments

Config = Mapping[str, Any]
Call = tuple[str, dict[str, Any]] | None
"""An architecture of timm with its arguments, or None if timm has no equal network."""

READABLE = "ViT, DINOv2, DINOv3, CLIP, SigLIP, ConvNeXt, Swin and ResNet"
VIT_SIZES = {(192, 12, 3): "tiny", (384, 12, 6): "small", (768, 12, 12): "base", (1024, 24, 16): "large"}
"""timm's names of vision transformers by their width, number of layers and number of attention heads."""
RESNET_DEPTHS: dict[tuple[Any, ...], int] = {
    ("basic", 2, 2, 2, 2): 18,
    ("basic", 3, 4, 6, 3): 34,
    ("bottleneck", 3, 4, 6, 3): 50,
    ("bottleneck", 3, 4, 23, 3): 101,
    ("bottleneck", 3, 8, 36, 3): 152,
}
"""Depths of ResNets by their kind of block and the number of blocks in each stage."""
_ACTIVATIONS = {"gelu": "gelu", "quick_gelu": "quick_gelu", "gelu_pytorch_tanh": "gelu_tanh"}


def timm_name(config: Config) -> str | None:
    """Return the encoder's name for a model of transformers; None if timm has no equal network."""
    family = _FAMILIES.get(str(config.get("model_type")).removesuffix("_vision_model"))
    try:
        call = family(vision_part(config)) if family else None
    except (KeyError, TypeError, ZeroDivisionError):  # not as transformers writes it
        return None
    return with_arguments(TIMM_PREFIX + call[0], call[1]) if call else None


def vision_part(config: Config) -> Config:
    """Return the settings of the image encoder, also of a model of images and texts."""
    inner = config.get("vision_config")
    return inner if isinstance(inner, Mapping) else config


def _sized(pattern: str, config: Config, patch: int, **arguments: Any) -> Call:
    """Return a vision transformer. ``pattern`` takes size and patch; ``patch`` is the usual one."""
    import timm

    width, depth = config.get("hidden_size", 768), config.get("num_hidden_layers", 12)
    heads, own_patch = config.get("num_attention_heads", 12), config.get("patch_size", patch)
    hidden = config.get("intermediate_size") or int(config.get("mlp_ratio", 4) * width)
    if hidden != 4 * width:
        arguments["mlp_ratio"] = round((hidden + 0.5) / width, 5)  # timm rounds the product down
    name = pattern.format(VIT_SIZES.get((width, depth, heads)), own_patch)
    if timm.is_model(name):
        return name, arguments
    shape = {"embed_dim": width, "depth": depth, "num_heads": heads, "patch_size": own_patch}
    return pattern.format("base", patch), shape | arguments


def _vit(config: Config) -> Call:
    arguments = {} if config.get("qkv_bias", True) else {"qkv_bias": False}
    return _sized("vit_{}_patch{}_224", config, 16, **arguments) if config["hidden_act"] == "gelu" else None


def _dinov2(config: Config) -> Call:
    registers = config.get("num_register_tokens", 0)
    arguments: dict[str, Any] = {} if registers in (0, 4) else {"reg_tokens": registers}
    hidden = int(config["hidden_size"] * config.get("mlp_ratio", 4))
    if config.get("use_swiglu_ffn"):
        hidden = 2 * ((int(hidden * 2 / 3) + 7) // 8 * 8)
        arguments |= {"mlp_layer": "SwiGLUPacked", "act_layer": "silu"}
    elif config["hidden_act"] != "gelu":
        return None
    pattern = "vit_{}_patch{}_reg4_dinov2" if registers else "vit_{}_patch{}_dinov2"
    return _sized(pattern, {**config, "intermediate_size": hidden}, 14, **arguments)


def _dinov3(config: Config) -> Call:
    gated = config["use_gated_mlp"]
    if config["key_bias"] or config["hidden_act"] != ("silu" if gated else "gelu"):
        return None
    usual = {"num_reg_tokens": 4, "rope_temperature": 100}
    own = zip(usual, (config["num_register_tokens"], config["rope_theta"]), strict=True)
    arguments = {key: value for key, value in own if value != usual[key]}
    if gated:
        arguments |= {"swiglu_mlp": True, "swiglu_align_to": 8}
    pattern = "vit_{}_patch{}_dinov3_qkvb" if config["query_bias"] else "vit_{}_patch{}_dinov3"
    return _sized(pattern, config, 16, global_pool="token", **arguments)


def _clip(config: Config) -> Call:
    activation = _ACTIVATIONS[config.get("hidden_act", "quick_gelu")]
    return _sized("vit_{}_patch{}_clip_224", config, 32, act_layer=activation)


def _siglip(config: Config) -> Call:
    activation = _ACTIVATIONS[config.get("hidden_act", "gelu_pytorch_tanh")]
    return _sized("vit_{}_patch{}_siglip_224", config, 16, act_layer=activation)


def _convnext(config: Config) -> Call:
    shape = {"depths": config["depths"], "dims": config["hidden_sizes"], "patch_size": config["patch_size"]}
    if shape["patch_size"] == 4:
        del shape["patch_size"]
    return (f"{config['model_type']}_base", shape) if config["hidden_act"] == "gelu" else None


def _swin(config: Config) -> Call:
    if config["hidden_act"] != "gelu" or config.get("use_absolute_embeddings"):
        return None
    names = ("embed_dim", "depths", "num_heads", "window_size", "patch_size", "mlp_ratio")
    return "swin_base_patch4_window7_224", {name: config[name] for name in names}


def _resnet(config: Config) -> Call:
    # the weights would fit, but the strides differ
    other_strides = config.get("downsample_in_first_stage") or config.get("downsample_in_bottleneck")
    if other_strides or config["hidden_act"] != "relu":
        return None
    return f"resnet{RESNET_DEPTHS[config['layer_type'], *config['depths']]}", {}


_FAMILIES: dict[str, Callable[[Config], Call]] = {
    "vit": _vit,
    "dinov2": _dinov2,
    "dinov2_with_registers": _dinov2,
    "dinov3_vit": _dinov3,
    "clip": _clip,
    "siglip": _siglip,
    "convnext": _convnext,
    "convnextv2": _convnext,
    "swin": _swin,
    "resnet": _resnet,
}
