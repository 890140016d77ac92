"""The predictor of I-JEPA: a narrow transformer that is told which positions to predict.

Legend: B images, K tokens of the context, T tokens to predict, D their width.
"""

import math
from functools import partial
from typing import Any, Literal, Self

import torch
from pydantic import Field, model_validator
from torch import Tensor, nn
from torch.nn.functional import linear, scaled_dot_product_attention

from stopgrad.methods.predictors.predictor import Predictor, PredictorOptions
from stopgrad.networks.tokens import sincos_positions


class Transformer(PredictorOptions):
    """Predicts the tokens of hidden patches from those of the context. It needs a view with a mask.

    Source: Assran et al. 2023, section 3 and appendix A.1.
    """

    kind: Literal["transformer"] = "transformer"
    width: int = Field(384, ge=4)
    """Width of its tokens."""
    depth: int = Field(6, ge=1)
    """Number of its blocks."""
    heads: int = Field(12, ge=1)
    """Number of heads of attention. The width must be a multiple of it."""

    @model_validator(mode="after")
    def _splits_into_heads(self) -> Self:
        if self.width % self.heads:
            raise ValueError(f"width {self.width} is not a multiple of {self.heads} heads")
        return self

    @property
    def takes_positions(self) -> bool:
        return True

    def build(self, dim: int) -> "TransformerPredictor":
        return self.build_for_grid(dim, 1)

    def build_for_grid(self, dim: int, grid: int) -> "TransformerPredictor":
        return TransformerPredictor(dim, grid, self)

    def equation(self) -> str:
        return (
            f"p_v = what {self.depth} transformer blocks of width {self.width} make of z_v and one token for "
            "each hidden position"
        )


class TransformerPredictor(Predictor):
    """timm's blocks, on the context and on one learned token plus the position for each hidden patch."""

    places: Tensor

    def __init__(self, dim: int, grid: int, settings: Transformer):
        from timm.models.vision_transformer import Block

        super().__init__()
        width = settings.width
        norm: Any = partial(nn.LayerNorm, eps=1e-6)
        self.first, self.norm, self.last = nn.Linear(dim, width), norm(width), nn.Linear(width, dim)
        self.blocks = nn.ModuleList(
            Block(width, settings.heads, qkv_bias=True, norm_layer=norm) for _ in range(settings.depth)
        )
        self.token = nn.Parameter(nn.init.trunc_normal_(torch.empty(width), std=0.02))
        self.register_buffer("places", sincos_positions(grid, width), persistent=False)
        for layer in self.modules():
            if isinstance(layer, nn.Linear):
                nn.init.trunc_normal_(layer.weight, std=0.02)
                nn.init.zeros_(layer.bias)

    def forward(self, z: Tensor) -> Tensor:
        """Return pooled vectors as they are: without positions there is nothing to predict."""
        return z

    def at_positions(self, z: Tensor, context: Tensor, hidden: Tensor) -> Tensor:
        seen = (self.first(z) + self.places[context]).repeat_interleave(hidden.shape[1], dim=0)
        x = torch.cat([seen, self.token + self.places[hidden.flatten(0, 1)]], dim=1)
        *earlier, last = self.blocks
        for block in earlier:
            x = block(x)
        p: Tensor = self.last(self.norm(_last_tokens(last, x, hidden.shape[2])))
        return p.reshape(len(z), math.prod(hidden.shape[1:]), -1)


def _last_tokens(block: Any, x: Tensor, count: int) -> Tensor:
    """Return ``block(x)[:, -count:]``, without computing the other tokens."""
    attention, normed, width = block.attn, block.norm1(x), x.shape[-1]
    weight, bias = attention.qkv.weight, attention.qkv.bias
    query = linear(normed[:, -count:], weight[:width], bias[:width])
    key, value = linear(normed, weight[width:], bias[width:]).chunk(2, dim=-1)
    heads = (one.unflatten(-1, (attention.num_heads, -1)).transpose(1, 2) for one in (query, key, value))
    x = x[:, -count:] + attention.proj(scaled_dot_product_attention(*heads).transpose(1, 2).flatten(2))
    out: Tensor = x + block.mlp(block.norm2(x))
    return out
