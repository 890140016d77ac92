"""CPU seconds of the page's first map of 100,000 images, and how well a map keeps the classes apart.

    python -m benchmarks.vectors.first_map RUN...

Each run's images are in a subfolder for each class. For the times, the first run's vectors are repeated with
noise, and given to a folder of tiny files with 200 labels. The browser's share is not included.
"""

import time
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
import torch
from scipy.spatial import KDTree

from benchmarks.harness import machine, markdown, options
from benchmarks.vectors.confirmed_grid import page_of
from benchmarks.vectors.rare_class import unlabelled_vectors
from stopgrad.classifiers.layout import lay_out
from stopgrad.classifiers.neighbours import nearest
from stopgrad.classifiers.space import Space
from stopgrad.jobs.labelling._pool import Pool

IMAGES, LABELS, NEIGHBOURS = 100_000, 200, 10


def timed(name, work):
    began = time.process_time()
    result = work()
    print(f"{name}: {time.process_time() - began:.1f} s")
    return result


def large_page(root, vectors):
    many = vectors[torch.randint(len(vectors), (IMAGES,))]
    many += 0.3 * vectors.std(0) * torch.randn(many.shape)
    page, space = (
        page_of(root, IMAGES, LABELS),
        timed("neighbours, before the page opens", lambda: Space(many)),
    )
    page.work.pool = Pool(np.arange(IMAGES), many, np.ones(IMAGES, bool), space, None, {}, True)
    return page


def agreement(vectors, truth):
    """Return how often neighbours share a class, by vectors and on the map, and the clusters' purity."""
    points, clusters, _ = lay_out(space := Space(vectors))
    by_vectors = nearest(space.units, space.units, NEIGHBOURS + 1)[1].numpy()
    on_map = KDTree(points).query(points, NEIGHBOURS + 1)[1]
    shares = [(truth[rows[:, 1:]] == truth[:, None]).mean() for rows in (by_vectors, on_map)]
    purity = sum(np.bincount(truth[clusters == one]).max() for one in set(clusters)) / len(truth)
    return [f"{100 * share:.0f}" for share in (*shares, purity)]


def main():
    parser = options(__doc__)
    parser.add_argument("runs", type=Path, nargs="+")
    sets = {run.name: unlabelled_vectors(run)[::2] for run in parser.parse_args().runs}
    print(machine("scikit-learn"))
    torch.manual_seed(0)
    with TemporaryDirectory() as root:
        browsing = large_page(Path(root), next(iter(sets.values()))[0]).browsing
        timed("the map", browsing.map)
        timed("its classes and confidences", browsing.guesses)
        timed("a grid of more of a class", lambda: browsing.more("class 0"))
    head = ["set", "neighbours by vectors", "neighbours on the map", "largest class of a cluster"]
    print(markdown([head, *([name, *agreement(*arrays)] for name, arrays in sets.items())]))


if __name__ == "__main__":
    main()
