"""Choose among the candidates for the head by cross-validation. All share the sample's features."""

from collections.abc import Iterable
from functools import cache, lru_cache
from typing import Any

import torch
from torch import Tensor

from stopgrad.adaptation.head import Candidate, Pairing, Reduced, Sample
from stopgrad.adaptation.rule import MIXTURES, WEIGHTINGS
from stopgrad.config.adapt import AdaptSettings, Layers
from stopgrad.errors import UsageError
from stopgrad.evaluation.cross_validation import cross_validated

COMPARED_RANK = 320
"""Number of principal components with which candidates are compared; fewer than in the end, for speed."""
OTHER_WEIGHTINGS = (
    (0.01, 1.0),
    (0.01, 3.0),
    (0.05, 1.5),
    (0.05, 2.5),
    (0.1, 4.0),
    (1.0, 1.25),
    (1.0, 2.5),
    (10.0, 1.0),
)
"""Pairs of a ridge and a power."""


def usual(layers: Layers, settings: AdaptSettings) -> Candidate:
    """Return the rule's candidate for some layers, with what the user has set."""
    return _as_set(Candidate(layers, None, "both", *WEIGHTINGS[layers]), settings)


def choose(
    start: Candidate, sample: Sample, features: Tensor, labels: Tensor, settings: AdaptSettings
) -> tuple[Candidate | None, list[dict[str, Any]]]:
    """Improve on a candidate one choice at a time: layers, source, views, weighting.

    A change has to win by more than its standard error, so few labels seldom overrule the rule.

    Args:
        start: the rule's candidate.
        sample: what the heads are solved on, without labels.
        features, labels: of training images, (N, D) and (N,). Those with the label -1 are left out.
        settings: what the user has set is not changed.

    Returns:
        The best candidate, or None if the first source's own vectors are better; and all that were tried,
        each with its ``score`` (see `cross_validated`).
    """
    features, labels = features[labels >= 0], labels[labels >= 0]
    hits: dict[Candidate, Tensor] = {}

    @lru_cache(maxsize=4)
    def reduced(layers: Layers, source: int | None) -> tuple[Reduced, Tensor]:
        found = sample.reduced(start._replace(layers=layers, source=source), COMPARED_RANK)
        return found, found.head(features)

    @cache
    def pairing(layers: Layers, source: int | None, views: Any) -> Pairing:
        return Pairing(reduced(layers, source)[0], views)

    def judged(one: Candidate) -> Tensor:
        if one not in hits:
            try:
                solution = pairing(*one[:3]).moments.solve(one.ridge, one.power, settings.width)
                hits[one] = cross_validated(solution(reduced(*one[:2])[1]), labels)
            except UsageError:  # its features are constant, or it has too few views
                hits[one] = torch.zeros(len(labels))
        return hits[one]

    def improved(now: Candidate, others: Iterable[Candidate]) -> Candidate:
        best = max(
            (now, *(_as_set(one, settings) for one in others)), key=lambda one: float(judged(one).mean())
        )
        return best if _wins(judged(best), judged(now)) else now

    def with_features(now: Candidate) -> Candidate:
        now = improved(now, [usual(layers, settings)._replace(views=now.views) for layers in MIXTURES])
        alone = range(len(sample.sources)) if len(sample.sources) > 1 else ()
        return improved(now, [now._replace(source=number) for number in alone])

    best = with_features(start)
    best = improved(best, [best._replace(views="mild"), best._replace(views="strong")])
    if best.views == "mild":  # the strong views may have hidden what other features are worth
        best = with_features(best)
    best = improved(best, [best._replace(ridge=ridge, power=power) for ridge, power in OTHER_WEIGHTINGS])
    own = cross_validated(sample.unchanged()(features), labels)
    tried = [one._asdict() | {"score": float(found.mean())} for one, found in hits.items()]
    tried.append(dict.fromkeys(Candidate._fields) | {"source": 0, "score": float(own.mean())})
    # the network's own vectors follow none of the settings of the head
    fields = AdaptSettings.model_fields
    free = all(
        getattr(settings, name) == fields[name].default for name in ("layers", "ridge", "power", "width")
    )
    return None if free and not settings.ignore and _wins(own, judged(best)) else best, tried


def _as_set(candidate: Candidate, settings: AdaptSettings) -> Candidate:
    return candidate._replace(**settings.model_dump(include={"layers", "ridge", "power"}, exclude_none=True))


def _wins(hits: Tensor, others: Tensor) -> bool:
    lead = hits - others
    return float(lead.mean()) > float(lead.std()) / len(lead) ** 0.5
