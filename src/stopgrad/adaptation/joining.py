"""Join the solved vectors with those of the published network, so that its knowledge is never lost.

Shapes: N images, V views, P width of the published vectors, M solved modes, K width of the result.
"""

import torch
from torch import Tensor

from stopgrad.adaptation.head import Head, nearest
from stopgrad.parts.predictors.fixed_point import PairMoments

RIDGE, POWER = 0.7, 2.25
"""The solver's weighting for the published vectors. It changes them only mildly."""
ORDERED = 16
"""Number of leading features of the result that are principal components."""
PRIOR = 50
"""All directions of the published vectors are kept, as if so many more images varied evenly in them."""


def joined(solved: Tensor, published: Tensor, share: float, width: int) -> Head:
    """Return the map from both kinds of vectors side by side, (N, M + P), to the encoder's, (N, K).

    Args:
        solved: (N, M), of the sample.
        published: (N, 1 + V, P), of the same images and of any views.
        share: of the variance that the published vectors get, from 0 to 1.
        width: largest K.
    """
    own, modes = published[:, 0], solved.shape[1]
    both = torch.cat([solved, own], dim=1)
    if not share or deviation(own) <= 1e-5 * float(own.mean(0).norm()):
        return Head(torch.zeros(both.shape[1]), torch.eye(both.shape[1], modes), torch.zeros(modes))
    centre = both.mean(0)

    def weighted(refining: Tensor) -> Tensor:
        first = torch.eye(modes) * (1 - share) ** 0.5 / deviation(solved)
        return torch.block_diag(first, refining * share**0.5 / deviation(own @ refining))

    plain = (both - centre) @ weighted(torch.eye(own.shape[1]))
    weight = weighted(_refining(published, nearest(plain, plain, torch.arange(len(plain)))))
    unseen = weight[modes:] * deviation(own) * (PRIOR / own.shape[1]) ** 0.5
    axes = _principal_axes(torch.cat([(both - centre) @ weight, unseen]), width)
    return Head(centre, weight @ _evened(axes), torch.zeros(axes.shape[1]))


def deviation(vectors: Tensor) -> float:
    """Return the root of the total variance of vectors (N, *)."""
    return float((vectors - vectors.mean(0)).norm()) / len(vectors) ** 0.5


def _refining(published: Tensor, neighbours: Tensor) -> Tensor:
    """Solve for what the published vector of an image shares with those of its neighbours and any views."""
    own, width = published[:, 0], published.shape[2]
    views, moments = published[:, 1:].unbind(1) or (own,), PairMoments(width)
    for view in views:
        moments.add(own, view, 1 / len(views))
        for rows in neighbours.T:
            moments.add(own[rows], view, 1 / len(views) / neighbours.shape[1])
    evenly = own.mean(0) + deviation(own) * torch.cat([torch.eye(width), -torch.eye(width)])
    moments.add(evenly, evenly, 2 * PRIOR / len(evenly))
    return moments.solve(RIDGE, POWER).weight.float()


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
