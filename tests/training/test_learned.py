"""Whether an encoder has learned, without labels."""

import pytest
import torch

from stopgrad.evaluation.intervals import interval_of_mean
from stopgrad.training.results import SURE, _learned


@pytest.mark.parametrize(("gain", "better"), [(-1.0, False), (0.0, None), (SURE, None), (SURE + 0.3, True)])
def test_only_a_gain_in_quality_that_is_large_for_sure_counts(gain, better):
    before, noise = torch.randn(2, 400, generator=torch.Generator().manual_seed(0), dtype=torch.float64)
    after = before + gain + 0.5 * (noise - noise.mean())
    found = _learned(None, None, after, before, 2.0)
    assert found["better"] is better
    assert found["knn_gain"] is None
    assert found["quality_gain"] == pytest.approx(gain)
    expected = interval_of_mean(after - before)
    assert found["interval"] == [expected.low, expected.high]


def test_without_a_measured_start_nothing_is_claimed():
    found = _learned(None, None, torch.ones(5), None, 2.0)
    assert (found.pop("minutes"), set(found.values())) == (2.0, {None})
