"""Work on a large folder with cheap vectors, and compute full ones only where they are needed.

What is computed depends on the images, the labels and the run, and never on what is cached.

Shapes: N images, D width of the vectors.
"""

from dataclasses import replace
from typing import NamedTuple

import numpy as np
import torch
from torch import Tensor

from stopgrad._utils.progress import phase
from stopgrad.classifiers.cascade import Gate, Pairs, fit_cascade, fit_gate
from stopgrad.classifiers.choice import Lots
from stopgrad.classifiers.labels import Ints, Mask, lots_of
from stopgrad.classifiers.model import Model
from stopgrad.embedding.cache import VectorCache
from stopgrad.embedding.cheap import CheapHead
from stopgrad.embedding.on_demand import CheapVectors, FolderVectors
from stopgrad.errors import UsageError
from stopgrad.evaluation._nearest import nearest
from stopgrad.jobs.fitting import Predictions, Routed, applied, figures_of, from_fit, stretched_of
from stopgrad.jobs.images import EmbeddedImages, ImageSource
from stopgrad.labels.record.known import KnownLabels

PAIRS, FRESH = 400, 100
"""Least numbers of images that get both vectors: in all, and among those that the run has not seen."""
LIKELIEST = 80
"""Number of further ones in a folder without labels: the likeliest of each class, so that none is missing."""
FEW_MISSING = 0.04
"""To compute this share of the full vectors takes about as long as all cheap ones."""
UNSURE = "the cheap encoder is unsure of nearly all these images, so all passed the full one"
"""The note if the cheap vectors do not serve."""


class Cascaded(NamedTuple):
    """The answers of a cascade. The ``embedded`` holds the vector that has decided for each image."""

    embedded: EmbeddedImages
    predictions: Predictions


def may_cascade(source: ImageSource, known: KnownLabels) -> bool:
    """Whether a cascade is tried: for classes, on a large folder of which most images have no label."""
    return source.may_be_cheap and known.values is None and bool(known.labels.known.mean() < 0.5)


def embedded_cheaply(source: ImageSource, cheap: VectorCache) -> EmbeddedImages:
    """Do `ImageSource.embedded` with cheap vectors."""
    return source.embedded(cheap, "Embedding with the cheap encoder")


def embedded_for_candidates(source: ImageSource) -> tuple[EmbeddedImages, FolderVectors | None]:
    """Embed the images. If that was done with cheap vectors, also return what computes full ones."""
    if source.may_be_cheap:
        vectors = FolderVectors(source.loaded, source.images.part)
        if np.mean(~vectors.full.known) > FEW_MISSING and vectors.cheap is not None:
            return embedded_cheaply(source, vectors.cheap), vectors
    return source.embedded(), None


def held_out_vectors(head: CheapHead, cheap: Tensor) -> tuple[Tensor, Mask]:
    """Return cheap vectors (N, D) that no image's own full vector has shaped, and which were replaced.

    The head's images are recognised by their vectors, since names may change or be used again.
    """
    rows = nearest(head.fitted - head.bias, cheap - head.bias, 1)[1][:, 0]
    spread = (head.fitted - head.bias).norm(dim=1).mean()
    found = (cheap[rows] - head.fitted).norm(dim=1) <= 0.01 * spread
    rows, first = map(torch.from_numpy, np.unique(rows[found].numpy(), return_index=True))  # of copies
    return cheap.index_copy(0, rows, head.held_out[found][first]), np.isin(np.arange(len(cheap)), rows)


def paired_rows(known: KnownLabels, of_head: Mask) -> Ints:
    """Return the rows that need both vectors: those of the head, those with labels, and some random ones."""
    return np.flatnonzero(_random_pairs(known.lots, of_head) | known.labels.known | known.learned)


def _random_pairs(lots: Lots, of_head: Mask) -> Mask:
    paired, others = of_head.copy(), np.flatnonzero(~of_head)
    by_lot = others[np.argsort(lots[others], kind="stable")]
    paired[by_lot[: max(FRESH, PAIRS - int(of_head.sum()))]] = True
    return paired


class Cascading:
    """Classifies the images of a source; `UsageError` if its run has no cheap head."""

    def __init__(self, source: ImageSource) -> None:
        vectors = FolderVectors(source.loaded, source.images.part)
        if vectors.cheap is None:
            missing = source.loaded.folder.cheap_head
            raise UsageError(
                f"{missing}: no such file, and the classifier needs it; restore it, or add --exact"
            )
        self._cheap: CheapVectors = vectors.cheap
        self._source, self._full = source, vectors.full

    def fitted(self, of_source: KnownLabels) -> Cascaded | None:
        """Fit a cascade to the labels, and apply it; None if the cheap vectors do not serve."""
        embedded = embedded_cheaply(self._source, self._cheap)
        known = of_source.take(embedded.rows)
        held_out, of_head = held_out_vectors(self._cheap.head, embedded.vectors)
        if (pairs := self._pairs(embedded, held_out, paired_rows(known, of_head))) is None:
            return self.fitted(of_source)
        about_labels = known.labels, ~known.learned, known.groups, stretched_of(embedded, known)
        with phase("Classifying", kept=False):
            first = fit_cascade(pairs, *about_labels)
        if first is None:
            return None
        uncertain = first.uncertain(held_out, self._cheap.novelty(embedded.rows), known.lots)
        if (pairs := self._pairs(embedded, held_out, np.union1d(first.paired, uncertain))) is None:
            return self.fitted(of_source)
        with phase("Classifying", kept=False):
            cascade = fit_cascade(pairs, *about_labels, first) or first
        if (routed := self._routed(embedded, cascade.model, cascade.gate)) is None:
            return self.fitted(of_source)
        embedded = self._delivered(embedded, routed)
        predictions = from_fit(cascade.fit, embedded, known, routed)
        without_gate = figures_of(cascade.alone, known)
        return Cascaded(embedded, predictions._replace(model=cascade.model, without_gate=without_gate))

    def applied(self, model: Model, gate: Gate | None) -> Cascaded | None:
        """Apply a saved model. Without a gate, one is fitted here; None if the cheap vectors do not serve."""
        embedded = embedded_cheaply(self._source, self._cheap)
        if gate is None:
            held_out, of_head = held_out_vectors(self._cheap.head, embedded.vectors)
            random = _random_pairs(lots_of(embedded.ids), of_head)
            likeliest = model.scores(held_out).topk(max(1, LIKELIEST // len(model.classes)), dim=0).indices
            paired = np.union1d(np.flatnonzero(random), likeliest.numpy())
            if (pairs := self._pairs(embedded, held_out, paired)) is None:
                return self.applied(model, None)
            if (gate := fit_gate(model, pairs, random[paired])) is None:
                return None
        if (routed := self._routed(embedded, model, gate)) is None:
            return self.applied(model, gate)
        embedded = self._delivered(embedded, routed)
        return Cascaded(embedded, applied(model, embedded, routed))

    def _pairs(self, embedded: EmbeddedImages, held_out: Tensor, paired: Ints) -> Pairs | None:
        """Compute the full vectors of some positions in the collection; None as for `_completed`."""
        rows = embedded.rows[paired]
        if not self._completed(rows, "Embedding a sample in full"):
            return None
        return Pairs(paired, self._full.of(rows), held_out[paired], self._cheap.novelty(rows))

    def _routed(self, embedded: EmbeddedImages, model: Model, gate: Gate) -> Routed | None:
        """Find the images that need their full vector, and compute it; None as for `_completed`."""
        scores, by_cheap = gate.route(model, embedded.vectors, self._cheap.novelty(embedded.rows))
        rest = embedded.rows[~by_cheap.numpy()]
        if not self._completed(rest, "Embedding uncertain images in full"):
            return None
        scores[~by_cheap] = model.scores(self._full.of(rest))
        return Routed(gate, by_cheap.numpy(), scores)

    def _completed(self, rows: Ints, title: str) -> bool:
        """Compute full vectors. False: damage has shown only at full size, so begin again without those."""
        readable = self._full.complete(rows, title)
        self._cheap.unreadable |= self._full.unreadable
        return len(readable) == len(rows)

    def _delivered(self, embedded: EmbeddedImages, routed: Routed) -> EmbeddedImages:
        vectors = embedded.vectors.clone()
        vectors[~routed.by_cheap] = self._full.of(embedded.rows[~routed.by_cheap])
        computed = (self._cheap.computed | self._full.computed)[embedded.rows]
        return replace(
            embedded, vectors=vectors, counts={**embedded.counts, "reused": int((~computed).sum())}
        )
