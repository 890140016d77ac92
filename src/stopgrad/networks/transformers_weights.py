"""Give the weights of transformers' models the names and shapes that they have in timm."""

import re
from collections.abc import Callable

import torch
from torch import Tensor

Weights = dict[str, Tensor]
Renames = tuple[tuple[str, str | Callable[[re.Match[str]], str]], ...]
"""Patterns and their replacements, applied in order."""


def _next(layer: str) -> Callable[[re.Match[str]], str]:
    """Add 1 to the number of a layer: timm counts the layers of a ResNet from 1, transformers from 0."""
    return lambda found: f"{layer}{int(found[1]) + 1}"


_VIT: Renames = (
    (r"\bembeddings\.(cls_token|mask_token|register_tokens)", r"\1"),
    (r"\bembeddings\.position_embeddings", "pos_embed"),
    (r"\bembeddings\.patch_embeddings\.projection", "patch_embed.proj"),
    (r"\bencoder\.layer\.", "blocks."),
    (r"\battention\.attention\.(query|key|value)", r"attn.\1"),
    (r"\battention\.output\.dense", "attn.proj"),
    (r"\blayernorm_before", "norm1"),
    (r"\blayernorm_after", "norm2"),
    (r"\bintermediate\.dense", "mlp.fc1"),
    (r"(\bblocks\.\d+)\.output\.dense", r"\1.mlp.fc2"),
    (r"\blayer_scale(\d)\.lambda1", r"ls\1.gamma"),
    (r"\blayernorm\.", "norm."),
    (r"\bmlp\.weights_in", "mlp.fc1"),
    (r"\bmlp\.weights_out", "mlp.fc2"),
)
_RESNET: Renames = (
    (r"\bembedder\.embedder\.convolution", "conv1"),
    (r"\bembedder\.embedder\.normalization", "bn1"),
    (r"\bencoder\.stages\.(\d+)\.layers", _next("layer")),
    (r"\blayer\.(\d+)\.convolution", _next("conv")),
    (r"\blayer\.(\d+)\.normalization", _next("bn")),
    (r"\bshortcut\.convolution", "downsample.0"),
    (r"\bshortcut\.normalization", "downsample.1"),
)
_PROJECTIONS: Renames = (
    (r"\b(self_attn|attention)\.q_proj", "attn.query"),
    (r"\b(self_attn|attention)\.k_proj", "attn.key"),
    (r"\b(self_attn|attention)\.v_proj", "attn.value"),
    (r"\b(self_attn|attention)\.(out|o)_proj", "attn.proj"),
)
_CLIP_AND_SIGLIP: Renames = (
    (r"\bembeddings\.class_embedding", "cls_token"),
    (r"\bembeddings\.position_embedding\.weight", "pos_embed"),
    (r"\bembeddings\.patch_embedding", "patch_embed.proj"),
    (r"\bpre_layrnorm", "norm_pre"),
    (r"\bpost_layernorm", "norm"),
    (r"\bencoder\.layers", "blocks"),
    (r"\blayer_norm(\d)", r"norm\1"),
    (r"\bhead\.probe", "attn_pool.latent"),
    (r"\bhead\.attention\.in_proj_", "attn_pool.qkv."),
    (r"\bhead\.attention\.out_proj", "attn_pool.proj"),
    (r"\bhead\.(?:layer)?(norm|mlp)", r"attn_pool.\1"),
    *_PROJECTIONS,
)
_DINOV3: Renames = (
    (r"\bembeddings\.register_tokens", "reg_token"),
    (r"\bembeddings\.cls_token", "cls_token"),
    (r"\bembeddings\.patch_embeddings", "patch_embed.proj"),
    (r"\b(model\.)?layer\.", "blocks."),
    (r"\battention\.([qv])_proj\.bias", r"attn.\1_bias"),
    (r"\blayer_scale(\d)\.lambda1", r"gamma_\1"),
    (r"\bup_proj", "fc1"),
    (r"\bdown_proj", "fc2"),
    *_PROJECTIONS,
)
_CONVNEXT: Renames = (
    (r"\bembeddings\.patch_embeddings", "stem.0"),
    (r"\bembeddings\.layernorm", "stem.1"),
    (r"\bencoder\.(stages\.\d+)\.downsampling_layer", r"\1.downsample"),
    (r"\bencoder\.(stages\.\d+)\.layers", r"\1.blocks"),
    (r"(\bblocks\.\d+)\.layernorm", r"\1.norm"),
    (r"\blayernorm", "head.norm"),
    (r"\bdwconv", "conv_dw"),
    (r"\bpwconv", "mlp.fc"),
    (r"\bgrn\.", "mlp.grn."),
    (r"\blayer_scale_parameter", "gamma"),
)
_SWIN: Renames = (
    (r"\bembeddings\.norm", "patch_embed.norm"),
    (r"\bencoder\.layers\.(\d+)(?=\.downsample)", _next("layers.")),  # in timm it begins the next stage
    (r"\bencoder\.layers", "layers"),
    (r"\battention\.self", "attn"),
    *_VIT,
)
_FAMILIES: dict[str, Renames] = {
    ".attention.attention.": _VIT,
    "embedder.embedder.": _RESNET,
    "embeddings.patch_embedding.": _CLIP_AND_SIGLIP,
    "layer.0.mlp.gate_proj.": ((r"\bgate_proj", "fc1_g"), (r"\bup_proj", "fc1_x"), *_DINOV3),
    "layer.0.mlp.up_proj.": _DINOV3,
    "encoder.stages.0.layers.0.dwconv.": _CONVNEXT,
    ".attention.self.relative_position_bias_table": _SWIN,
}
"""A part of a name by which a family is recognised. The first that occurs counts."""
_UNUSED = ("mask_token", "position_ids", "relative_position_index")
"""These serve only the pretraining, or timm computes them."""


def as_timm(weights: Weights) -> Weights:
    """Convert the weights of a known model of transformers; return all others as they are."""
    mark = next((mark for mark in _FAMILIES if any(mark in key for key in weights)), None)
    if mark is None:
        return weights
    named = {}
    for key, tensor in weights.items():
        for pattern, replacement in _FAMILIES[mark]:
            key = re.sub(pattern, replacement, key)
        if tensor.numel() and not key.endswith(_UNUSED):
            named[key] = _shaped(key, tensor)
    _regroup_attention(named)
    _move_registers(named)
    return named


def _shaped(key: str, tensor: Tensor) -> Tensor:
    if key.endswith(("cls_token", "pos_embed")):
        return tensor.reshape(1, -1, tensor.shape[-1])
    return tensor.flatten() if ".grn." in key else tensor


def _regroup_attention(weights: Weights) -> None:
    """Join queries, keys and values in one matrix. The pooling of SigLIP has its queries apart."""
    for key in list(weights):
        parts = [key.replace(".query.", f".{part}.") for part in ("query", "key", "value")]
        if ".attn.query." in key and all(part in weights for part in parts):
            weights[key.replace(".query.", ".qkv.")] = torch.cat([weights.pop(part) for part in parts])
        elif "attn_pool.qkv." in key:
            queries, *others = weights.pop(key).chunk(3)
            weights[key.replace(".qkv.", ".q.")] = queries
            weights[key.replace(".qkv.", ".kv.")] = torch.cat(others)


def _move_registers(weights: Weights) -> None:
    """With registers, timm adds positions to the patches alone. The class token takes its own along."""
    for key in [key for key in weights if key.endswith("register_tokens")]:
        prefix = key.removesuffix("register_tokens")
        positions = weights[f"{prefix}pos_embed"]
        weights[f"{prefix}reg_token"] = weights.pop(key)
        weights[f"{prefix}cls_token"] = weights[f"{prefix}cls_token"] + positions[:, :1]
        weights[f"{prefix}pos_embed"] = positions[:, 1:]
