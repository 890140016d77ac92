"""The measures of Tian's Figure 2, for a predictor that is a matrix and for any other."""

import pytest
import torch

from stopgrad.evaluation.spectra import measure_spectra
from stopgrad.lab.papers.tian2021.fig2 import predictor_measures

RANDOM = torch.Generator().manual_seed(0)
Z = torch.randn(400, 5, generator=RANDOM).double() * torch.tensor([3, 2, 1, 0.5, 0.2])
W = torch.randn(5, 5, generator=RANDOM).double()


@pytest.mark.parametrize("matrix", [W, None])
def test_a_linear_predictor_has_the_measures_of_the_ledger_whether_its_matrix_is_known_or_fitted(matrix):
    found, ledger = measure_spectra(Z, Z @ W.T, matrix), predictor_measures(W, Z)
    for name in ("s", "p", "cosine"):
        assert found[name] == pytest.approx(ledger.series[name], rel=1e-3)
    for name in ("asymmetry", "negative"):
        assert found[name] == pytest.approx(ledger.numbers[name])


def test_a_function_of_the_correlation_is_aligned_and_a_rotation_is_not():
    _, u = torch.linalg.eigh(correlation := Z.T @ Z)
    turned = u @ torch.eye(5).roll(1, 0).double() @ u.T
    found = [measure_spectra(Z, Z @ weight.T)["alignment"] for weight in (correlation, turned)]
    assert found == pytest.approx([1, 0], abs=1e-6)


def test_a_collapse_has_the_centre_one_and_no_made_up_directions():
    same = torch.ones(64, 5)
    found = measure_spectra(same, 2 * same)
    assert (found["centre_z"], found["p"][0]) == pytest.approx((1, 2))
    assert torch.tensor(found["cosine"]).isnan().tolist() == [False, True, True, True, True]
    assert "p" not in measure_spectra(0 * same, same)
    assert measure_spectra(same / 0, same) == {}
