"""Nearest neighbours and a 2-D map of an embedding, to be drawn.

Shapes: N images, D embedding width, Q queries, k neighbours, n points of the map.
"""

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

Floats = NDArray[np.floating]
Ints = NDArray[np.int64]

PCA_WIDTH = 50
"""Number of leading directions in which t-SNE takes distances (van der Maaten and Hinton 2008, section 4)."""
PERPLEXITY = 30.0
LEAST_FOR_TSNE = 8  # fewer points have no neighbourhoods to keep


@dataclass(frozen=True)
class EmbeddingMap:
    """A 2-D map: the row numbers (n,) of its images, ascending, and their positions (n, 2), float32.

    ``method`` is "t-SNE", or "PCA" if t-SNE is not possible.
    """

    index: Ints
    points: Floats
    method: str


def normalised(vectors: Floats) -> Floats:
    """Scale the rows of (N, D) to length 1, in float64. Zero rows stay zero; NaN or inf makes a row NaN."""
    rows = np.asarray(vectors, dtype=np.float64)
    rows = np.where(np.isfinite(rows).all(axis=1, keepdims=True), rows, np.nan)
    # first divide by the largest entry, so that the squares of huge or tiny rows stay in range
    rows = rows / _nonzero(np.abs(rows).max(axis=1, keepdims=True, initial=0.0))
    return rows / _nonzero(np.linalg.norm(rows, axis=1, keepdims=True))


def _nonzero(scale: Floats) -> Floats:
    return np.where(scale == 0, 1.0, scale)


def nearest_neighbours(vectors: Floats, queries: Ints, k: int) -> tuple[Ints, Floats]:
    """Find the k rows with the highest cosine similarity to each query row, without the query itself.

    Rows that are not finite are never neighbours. Equally similar rows stay in row order. If fewer than k
    other rows are finite, only those are returned.

    Args:
        vectors: (N, D).
        queries: (Q,) row numbers of finite rows.

    Returns:
        (Q, k) row numbers, nearest first, and (Q, k) cosine similarities in [-1, 1].
    """
    import torch  # here, because the explorer draws maps without it

    from stopgrad.evaluation._nearest import nearest

    finite = np.flatnonzero(np.isfinite(vectors).all(axis=1))
    units = torch.from_numpy(normalised(vectors[finite]))
    places = torch.from_numpy(np.searchsorted(finite, queries))
    count = max(0, min(k, len(finite) - 1))
    cosines, rows = nearest(units[places], units, count, exclude=places, units=True)
    return finite[rows.numpy()], cosines.clamp(-1, 1).numpy()


def spread_queries(vectors: Floats, labels: Ints | None, count: int) -> Ints:
    """Choose at most `count` rows to show, in turn from every class, or evenly spaced without labels.

    Only finite rows are chosen. Negative labels (N,) mean unknown. All classes get the same number of rows,
    or one more, unless they have too few images. The result is ordered by class.
    """
    rows = np.flatnonzero(np.isfinite(vectors).all(axis=1)).astype(np.int64)
    count = min(count, len(rows))
    if count == 0:
        return rows[:0]
    if labels is None:
        return rows[np.linspace(0, len(rows) - 1, count).round().astype(np.int64)]
    own = np.asarray(labels)[rows]
    turn = np.empty(len(rows), dtype=np.int64)  # position of each row within its class
    for label in np.unique(own):
        members = np.flatnonzero(own == label)
        turn[members] = np.arange(len(members))
    picked = np.lexsort((own, turn))[:count]
    return rows[picked[np.lexsort((turn[picked], own[picked]))]]


def embedding_map(vectors: Floats, limit: int = 1000, seed: int = 0) -> EmbeddingMap:
    """Compute a map of at most `limit` rows of (N, D), scaled to length 1, by PCA and then t-SNE.

    The same seed gives the same map. Rows that are not finite are left out. With fewer than eight points, or
    if all points coincide (a collapsed embedding), the map is the plain PCA: there are no neighbourhoods for
    t-SNE to keep.
    """
    from sklearn.decomposition import PCA  # here, because it takes a second and only maps need it
    from sklearn.manifold import TSNE

    unit = normalised(vectors)
    index = np.flatnonzero(np.isfinite(unit).all(axis=1)).astype(np.int64)
    if len(index) > limit:
        index = np.sort(np.random.default_rng(seed).choice(index, limit, replace=False))
    rows = unit[index]
    if len(rows) == 0 or np.ptp(rows, axis=0).max(initial=0.0) < 1e-7:
        return EmbeddingMap(index, np.zeros((len(rows), 2), dtype=np.float32), "PCA")
    width = min(PCA_WIDTH, *rows.shape)
    leading = PCA(width, svd_solver="full").fit_transform(rows)
    if len(rows) < LEAST_FOR_TSNE or width < 2:
        points = np.pad(leading[:, :2], ((0, 0), (0, max(0, 2 - width))))
        return EmbeddingMap(index, points.astype(np.float32), "PCA")
    perplexity = min(PERPLEXITY, (len(rows) - 1) / 3)
    # a wider angle than scikit-learn's takes less time, and the map keeps the neighbours as well
    tsne = TSNE(perplexity=perplexity, init="pca", max_iter=500, angle=0.8, random_state=seed)
    return EmbeddingMap(index, tsne.fit_transform(leading).astype(np.float32), "t-SNE")
