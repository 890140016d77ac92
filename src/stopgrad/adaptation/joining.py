"""Join the solved vectors with those of the published network, so that its knowledge is never lost.

Shapes: N images, V views, P width of the published vectors, M solved modes, K width of the result.
"""

import torch
from torch import Tensor
from torch.nn.functional import normalize

from stopgrad.adaptation.head import Head, nearest
from stopgrad.parts.predictors.fixed_point import PairMoments

RIDGE, POWER = 0.3, 3.0
"""The solver's weighting for the published vectors. It changes them only mildly."""
ORDERED = 16
"""Number of leading features of the result that are principal components."""
PRIOR = 500
"""All directions of the published vectors are kept, as if so many more images varied evenly in them."""
NAMED = 10
"""How many times an image counts against that prior if its views change what the user has named."""
FEW = 100
"""Number of images with which half of the published vector stays as it is."""


def joined(solved: Tensor, published: Tensor, share: float, width: int, small: Tensor | None = None) -> Head:
    """Return the map from both kinds of vectors side by side, (N, M + P), to the encoder's, (N, K).

    Args:
        solved: (N, M), of the sample.
        published: (N, 1 + V, P), of the same images and of any views that the user has named.
        share: of the variance that the published vectors get, from 0 to 1.
        width: largest K.
        small: (N, 2, P), the same network's vectors of the images and of a view, at a cheaper size.
    """
    own, modes = published[:, 0], solved.shape[1]
    both = torch.cat([solved, own], dim=1)
    if not share or deviation(own) <= 1e-5 * float(own.mean(0).norm()):
        return Head(torch.zeros(both.shape[1]), torch.eye(both.shape[1], modes), torch.zeros(modes))
    centre = both.mean(0)

    def weighted(refining: Tensor, share: float) -> Tensor:
        first = torch.eye(modes) * (1 - share) ** 0.5 / deviation(solved)
        return torch.block_diag(first, refining * share**0.5 / deviation(own @ refining))

    plain = (both - centre) @ weighted(torch.eye(own.shape[1]), max(share, 0.5))
    refining = _refining(published, nearest(plain, plain, torch.arange(len(plain))), small)
    doubt = 0.0 if published.shape[1] > 1 else 1 / (1 + (len(own) / FEW) ** 2)
    weight = weighted(_faded(refining, own, doubt), share)
    # The mean of a few images may lie inside their largest class, whose cosines centring would make random.
    length = doubt * min(1.0, float(own.mean(0).norm()) / deviation(own))
    offset = length * normalize(own.mean(0, keepdim=True) @ weight[modes:])
    unseen = weight[modes:] * deviation(own) * (FEW / 2 / own.shape[1]) ** 0.5
    # the offset counts little, so that its axis is kept but does not lead
    axes = _evened(_principal_axes(torch.cat([(both - centre) @ weight, unseen, offset / 2]), width))
    return Head(centre, weight @ axes, offset[0] @ axes)


def deviation(vectors: Tensor) -> float:
    """Return the root of the total variance of vectors (N, *)."""
    return float((vectors - vectors.mean(0)).norm()) / len(vectors) ** 0.5


def _refining(published: Tensor, neighbours: Tensor, small: Tensor | None) -> Tensor:
    """Solve for what the published vector of an image shares with those of its neighbours and any views."""
    own, width = published[:, 0], published.shape[2]
    named, moments = published[:, 1:].unbind(1), PairMoments(width)
    count, change = NAMED / len(named) if named else 1.0, torch.zeros_like(own)
    if not named and small is not None and deviation(small[:, 0]):
        # a view moves the vector much the same at both sizes, so it needs no pass at the published one
        change = (small[:, 1] - small[:, 0]) * deviation(own) / deviation(small[:, 0])
        change -= change.mean(0)
    for view in named or (own,):
        moments.add(own - change / 2, view + change / 2, count)
        for rows in neighbours.T:
            moments.add(own[rows], view, count / neighbours.shape[1])
    evenly = own.mean(0) + deviation(own) * torch.cat([torch.eye(width), -torch.eye(width)])
    moments.add(evenly, evenly, 2 * PRIOR / len(evenly))
    return moments.solve(RIDGE, POWER).weight.float()


def _faded(refining: Tensor, own: Tensor, doubt: float) -> Tensor:
    """Return a map (P, P) whose inner products are the unchanged ones by the share ``doubt``."""
    refined = refining * (1 - doubt) ** 0.5 / deviation(own @ refining)
    unchanged = torch.eye(len(refining)) * doubt**0.5 / deviation(own)
    triangle: Tensor = torch.linalg.qr(torch.cat([refined, unchanged], dim=1).T.double()).R.float()
    return triangle.T * torch.where(triangle.diagonal() < 0, -1, 1)


def _evened(axes: Tensor) -> Tensor:
    """Rotate the later axes into each other, which changes no distance.

    Few images hardly vary along the last ones, so standardising would magnify these in all other images.
    """
    if (count := axes.shape[1] - ORDERED) < 2:
        return axes
    rotation = torch.linalg.qr(torch.randn(count, count, generator=torch.Generator().manual_seed(0))).Q
    return torch.cat([axes[:, :ORDERED], axes[:, ORDERED:] @ rotation], dim=1)


def _principal_axes(rows: Tensor, most: int) -> Tensor:
    variances, axes = torch.linalg.eigh(rows.T.double() @ rows.double())
    leading: Tensor = axes[:, variances > 1e-10 * variances[-1]].flip(1)[:, :most].float()
    return leading * leading.gather(0, leading.abs().argmax(0, keepdim=True)).sign()
