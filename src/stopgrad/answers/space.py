"""How alike two images are: directly, and over the graph of nearest neighbours.

The graph lets images without a label help: a label spreads within a cluster, and hardly across a gap (Zhou et
al. 2004, "Learning with local and global consistency"). It joins only some *anchors*. Any image, also a later
one, is attached to its nearest anchors, so the work grows linearly with the folder.

Shapes: N images, D width of their vectors, A anchors.
"""

import numpy as np
import torch
from torch import Tensor
from torch.nn.functional import embedding_bag, normalize

from stopgrad.answers.neighbours import Index, nearest

ANCHORS = 3000
NEIGHBOURS, ATTACHED = 6, 10
"""Number of anchors that an anchor is joined with, and that an image is attached to."""
SPREAD = 0.98
"""Share of a label that an anchor passes on."""
DIRECT, GRAPH, CONSTANT = 0.35, 0.4, 0.1
"""Weights of the kernel's parts. A large constant would favour classes that happen to have most labels."""


def closeness(cosines: Tensor) -> Tensor:
    """Return the Gaussian kernel of unit vectors, without most of its constant part."""
    return DIRECT * (cosines.exp() - 1) + CONSTANT


def strength(cosines: Tensor) -> Tensor:
    """Return the weights of edges."""
    return cosines.clamp(min=1e-2) ** 3


def attachment(cosines: Tensor) -> Tensor:
    """Return the weights (N, ATTACHED) of each image's nearest anchors, which add up to 1."""
    return normalize(strength(cosines), p=1)


class Space:
    """The vectors (N, D) of a folder. If they are no fair sample of it, give its ``mean`` (D,).

    Attributes:
        units: the vectors, centred and at length 1.
        order: their rows (N,), shuffled.
        anchors: the first A of these.
        reach: (A, A), how much of a label at one anchor arrives at another.
    """

    def __init__(self, vectors: Tensor, mean: Tensor | None = None) -> None:
        self.vectors, self.index = vectors, Index(vectors, mean)
        self.units = self.index.units
        self.order = _order(self.units)
        self.anchors = self.order[:ANCHORS]
        self.reach = _reach(self.units[self.anchors])
        cosines, self._attached = nearest(self.units, self.units[self.anchors], ATTACHED)
        self._weights = attachment(cosines)
        own = self.at(self.anchors, self.at(self.anchors, self.reach).T).diag().mean()
        self.reach *= GRAPH / own.clamp(min=0.5)  # in a tiny folder the graph tells nothing, and stays weak

    def at(self, rows: Tensor, values: Tensor) -> Tensor:
        """Return the values at some images, from ``values`` (A, any) at the anchors."""
        weights = self._weights[rows]
        return embedding_bag(
            self._attached[rows], values.contiguous(), mode="sum", per_sample_weights=weights
        )

    def kernel(self, rows: Tensor, others: Tensor) -> Tensor:
        """Return how alike each of ``rows`` is to each of ``others``. It is positive semi-definite."""
        over_graph = self.at(rows, self.at(others, self.reach).T)
        return over_graph.add_(closeness(self.units[rows] @ self.units[others].T))

    def kernel_of(self, vectors: Tensor, others: Tensor) -> Tensor:
        """Do `kernel` for vectors that are not among the folder's."""
        units = normalize(vectors - self.index.mean)
        cosines, attached = nearest(units, self.units[self.anchors], ATTACHED)
        reached = self.at(others, self.reach).T.contiguous()
        over_graph = embedding_bag(attached, reached, mode="sum", per_sample_weights=attachment(cosines))
        return over_graph.add_(closeness(units @ self.units[others].T))


def _order(units: Tensor) -> Tensor:
    """Shuffle the rows. A tenth of the anchors come from the images least like the rest: rare kinds."""
    random = np.random.default_rng(0)
    order, rare = torch.from_numpy(random.permutation(len(units))), ANCHORS // 10
    if len(order) > ANCHORS:
        rest = order[ANCHORS - rare :]
        cosines = nearest(units, units[order[:rare]], 1)[0][rest, 0]
        is_usual = cosines > cosines.kthvalue(max(rare, len(rest) // 100)).values
        rest[:] = rest[is_usual.int().argsort(stable=True)]
        for part in (order[:ANCHORS], order[ANCHORS:]):
            part[:] = part[random.permutation(len(part))]
    return order


def _reach(units: Tensor) -> Tensor:
    cosines, rows = nearest(units, units, NEIGHBOURS + 1)
    edges = torch.zeros(len(units), len(units)).scatter_(1, rows, strength(cosines)).fill_diagonal_(0)
    edges = edges + edges.T
    scale = edges.sum(1).clamp(min=1e-12).rsqrt()
    laplacian = torch.eye(len(units)) - SPREAD * scale[:, None] * edges * scale
    reach = torch.cholesky_inverse(torch.linalg.cholesky(laplacian)).contiguous()
    return reach - reach.mean(0) - reach.mean(1, keepdim=True) + reach.mean()
