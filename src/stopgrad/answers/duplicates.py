"""Groups of images that are copies of each other.

Vectors only suggest which pairs to look at, since they may call different cells alike. The pixels decide.
Shapes: N images, D width of their vectors, P pairs. ``greys`` are (N, 1, S, S), as `small_greys` makes them.
"""

import numpy as np
import torch
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components
from torch import Tensor
from torch.nn.functional import adaptive_avg_pool2d, normalize

from stopgrad.answers.labels import Ints
from stopgrad.answers.neighbours import near_pairs
from stopgrad.evaluation.copies import NEAR, aligned, detail, edge_correlation, likeness
from stopgrad.progress import phase

CANDIDATES = 4
"""Images that each one is compared with: so many by its vector, and as many by its coarse pixels."""
DETAILED = 60
"""Number of edges from which a correlation above `NEAR` is no chance. All single dots look alike."""
RATIO, NOISE, RIVAL = 0.45, 0.02, 2
"""Other pairs are copies if their distance, plus `NOISE`, is below this share of the distance to the third
nearest image. So the threshold follows how alike the images of a folder are."""
_AT_ONCE = 64


def find_groups(vectors: Tensor, greys: Tensor, digests: Ints) -> list[Ints]:
    """Return the rows of each group of copies. Images with equal ``digests`` (N,) have the same pixels."""
    _, distinct, place = np.unique(digests, return_index=True, return_inverse=True)
    first, second = _copies(vectors[distinct], greys, torch.from_numpy(distinct)).numpy().T
    links = coo_array((np.ones(len(first)), (first, second)), shape=(len(distinct), len(distinct)))
    group = connected_components(links, directed=False)[1][place]
    members = np.split(np.argsort(group, kind="stable"), np.cumsum(np.bincount(group))[:-1])
    return sorted((rows for rows in members if len(rows) > 1), key=lambda rows: rows[0])


def _copies(vectors: Tensor, greys: Tensor, rows: Tensor) -> Tensor:
    """Return the pairs (P, 2) of near copies, as positions in ``rows``."""
    if len(rows) < 2:
        return torch.empty(0, 2, dtype=torch.int64)
    coarse = torch.cat([adaptive_avg_pool2d(greys[some].float(), 8).flatten(1) for some in rows.split(1024)])
    coarse = normalize(coarse - coarse.mean(1, keepdim=True))
    found = torch.cat([near_pairs(vectors, CANDIDATES), near_pairs(coarse, CANDIDATES)])
    pairs = torch.from_numpy(np.unique(found.numpy(), axis=0))

    def images(some: Tensor) -> tuple[Tensor, Tensor]:
        first, second = greys[rows[pairs[some]]].float().unbind(1)
        return first, aligned(first, second)

    distance, edges = torch.empty(len(pairs)), torch.empty(len(pairs))
    with phase("Comparing images", len(pairs), kept=False) as going:
        for some in torch.arange(len(pairs)).split(_AT_ONCE):
            first, second = images(some)
            distance[some], edges[some] = 1 - edge_correlation(first, second), detail(first)
            going.advance(len(some))
    sure = (distance < 1 - NEAR) & (edges > DETAILED)
    usual = _usual_distance(pairs[~sure], distance[~sure], len(rows))
    copy = sure | (distance + NOISE < RATIO * usual[pairs].amin(1))
    for some in copy.nonzero()[:, 0].split(_AT_ONCE) if copy.any() else ():
        first, second = images(some)
        copy[some] = likeness(list(first), list(second)) > 0  # they share more than a black border
    return pairs[copy]


def _usual_distance(pairs: Tensor, distance: Tensor, count: int) -> Tensor:
    """Return each image's distance (N,) to its `RIVAL`, or to its last candidate if it has fewer."""
    image, both = pairs.flatten().numpy(), distance.repeat_interleave(2).numpy()
    ordered, sizes = both[np.lexsort((both, image))], np.bincount(image, minlength=count)
    place = np.cumsum(sizes) - sizes + np.minimum(RIVAL, sizes - 1)
    usual = np.zeros(count, np.float32)
    usual[sizes > 0] = ordered[place[sizes > 0]]
    return torch.from_numpy(usual)
