"""Score the heads of `stopgrad adapt` and their alternatives on the test images of a cached set."""

from collections.abc import Iterator
from typing import Any

from sklearn.linear_model import RidgeClassifierCV
from torch import Tensor
from torch.nn.functional import normalize

from benchmarks.adapt.cached import SETTINGS, Cached, solved
from benchmarks.adapt.sets import Vectors, scores
from stopgrad.adaptation._solving import fit_head
from stopgrad.adaptation.choice import usual
from stopgrad.adaptation.fast import cheapest
from stopgrad.adaptation.head import Head
from stopgrad.adaptation.labels import fit_labels


def scored(own: Cached) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the accuracies of each head, by name."""
    sample, train, test = own.sample(), own.train, own.test

    def judged(seen: Tensor, unseen: Tensor) -> dict[str, Any]:
        centre = normalize(seen).mean(0)
        inputs = [normalize(normalize(x) - centre).double().numpy() for x in (seen, unseen)]
        probe = RidgeClassifierCV((0.03, 0.1, 0.3, 1, 3, 10)).fit(inputs[0], train.labels.numpy())
        linear = round(100 * float(probe.score(inputs[1], test.labels.numpy())), 1)
        return scores(Vectors(seen, train.labels, unseen, test.labels)) | {"linear": linear}

    def vectors(head: Head) -> tuple[Tensor, Tensor]:
        return head(train.features[:, 0]), head(test.features[:, 0])

    alone, share = solved(sample), sample.published_share()
    full = fit_head(sample, SETTINGS).head
    fast, tried = cheapest(sample, full, share)
    matrix = fit_labels(vectors(full)[0], train.labels, train.groups).matrix
    yield "download", judged(train.download, test.download)
    yield "adapt", judged(*vectors(full)) | {"share": round(share, 2)}
    yield "solved", judged(*vectors(alone))
    yield "layers", judged(*vectors(sample.reduced(usual("mixed", SETTINGS)).head))
    yield "fast", judged(*vectors(fast)) | {"tried": tried}
    yield "patches", judged(*vectors(solved(sample, source=len(own.layout) - 1)))
    yield "labels", {"knn": judged(*(one @ matrix for one in vectors(full)))["knn"]}
