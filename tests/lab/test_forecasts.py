"""The experiment that compares forecasts of a collapse with trainings on features."""

import pytest
import torch

from stopgrad.config.parse import merge
from stopgrad.lab.ledger.features.cache import Features, Labelled
from stopgrad.lab.ledger.forecasts import design
from stopgrad.lab.ledger.forecasts.stacked import train_together


@pytest.fixture(autouse=True)
def features(monkeypatch):
    """Gaussian features of 128 images, of which two views share 80 % of the variance."""
    x = torch.randn(128, 4, design.WIDTH, generator=torch.Generator().manual_seed(0))
    views, plain = 0.8**0.5 * x[:, :1] + 0.2**0.5 * x[:, 1:], Labelled(x[:, 0], torch.zeros(128))
    made = Features(views, views[:, :2], plain, plain, plain)
    monkeypatch.setattr("stopgrad.lab.ledger.features.training.features_of", lambda _: made)


@pytest.mark.parametrize("family", design.DRAWS)
@pytest.mark.parametrize("model", design.CHANGES)
def test_networks_learn_together_what_they_learn_alone(model, family, tmp_path):
    """Six steps. Over hundreds, a large weight decay amplifies rounding errors."""
    given = design.trial_of(model, family, None, tmp_path).arguments
    settings, draws = merge(given["settings"], {"epochs": 2, "data": {"limit": 96}}), given["draws"][:8]
    together = design.untrained(settings, draws)
    train_together(together)
    for stacked, alone in zip(together, design.untrained(settings, draws), strict=True):
        start = weights(alone)
        alone.finish()
        assert (weights(stacked) - weights(alone)).norm() < 1e-3 * (weights(alone) - start).norm()


def weights(training):
    return torch.nn.utils.parameters_to_vector(training.learner.projector.parameters()).detach()


@pytest.mark.parametrize(
    ("changed", "normalises", "expected"),
    [
        ({}, False, False),
        ({"variance": 9e-4}, False, True),
        ({"variance": 9e-4}, True, False),
        ({"effective_rank": 3.0}, True, True),
        ({"std": 0.04}, True, True),
    ],
)
def test_what_counts_as_a_collapse(changed, normalises, expected):
    assert (
        design.collapsed({"std": 0.06, "effective_rank": 3.2, "variance": 2e-3} | changed, normalises)
        is expected
    )
