"""What the tokens of a transformer tell: about their patch, or only about their image or their position.

Legend: B images, T tokens of each, D width of a token, G patches along a side.
"""

import math

import torch
from torch import Tensor

from stopgrad.diagnostics.spread import unit


def of_tokens(tokens: Tensor, positions: Tensor | None = None) -> dict[str, float]:
    """Measure tokens (B, T, D) at the ``positions`` (B, T). By default, all images have the same positions.

    Returns:
        ``token_std``, the std of the normalised tokens within an image: 1 if they are isotropic, and 0 if
        they are equal. ``position_share``, the share of the variance of all tokens that their position
        explains, less what it would explain by chance. A measure that needs more tokens is left out.
    """
    each = unit(tokens)
    if positions is None:
        positions = torch.arange(each.shape[1], device=each.device).expand(len(each), -1)
    rows, (places, place) = each.flatten(0, 1), positions.flatten().unique(return_inverse=True)
    means = rows.new_zeros(len(places), rows.shape[1]).index_add_(0, place, rows) / place.bincount()[:, None]
    found = {}
    if each.shape[1] > 1:
        found["token_std"] = float(each.var(dim=1).sum(dim=-1).mean().sqrt())
    if len(rows) >= 2 * len(places) > 2:
        left = (rows - means[place]).square().sum() / (len(rows) - len(places))
        found["position_share"] = float((1 - left / rows.var(dim=0).sum()).clamp(min=0))
    return found


def as_colours(tokens: Tensor) -> Tensor:
    """Return images (B, 3, G, G) in [0, 1] of the tokens (B, G * G, D): their three main components.

    Patches with similar tokens get similar colours, also across images. Tokens that hardly differ stay grey.
    """
    rows = unit(tokens).flatten(0, 1).nan_to_num()
    rows = rows - rows.mean(dim=0)
    main = rows @ torch.linalg.eigh(rows.T @ rows).eigenvectors[:, -3:].flip(1)
    colours = 0.5 + main / (4 * main.std(dim=0).clamp(min=0.05))
    side = math.isqrt(tokens.shape[1])
    return colours.clamp(0, 1).unflatten(0, (-1, side, side)).permute(0, 3, 1, 2)
