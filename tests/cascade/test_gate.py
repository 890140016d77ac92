"""The cascade on arrays."""

import numpy as np
import pytest
import torch

from stopgrad.answers import ridge
from stopgrad.answers.cascade import Pairs, fit_cascade, margins_for, nearness_of
from stopgrad.answers.held_out import Stretched, hold_out
from stopgrad.answers.labels import Labels
from stopgrad.answers.model import lead
from stopgrad.answers.space import Space

TRUTH = torch.arange(1500) % 3


def noise(seed):
    return torch.randn(1500, 12, generator=torch.Generator().manual_seed(seed))


FULL = torch.eye(12)[TRUTH] + 0.15 * noise(0)
PAIRED = np.arange(1000, 1500)


def labels_of(rows, count=1500):
    index = np.where(np.isin(np.arange(count), rows), TRUTH[:count], -1)
    return Labels(("a", "b", "c"), index, np.full(count, ""))


def cascade_for(cheap, labelled=PAIRED[:60], groups=None):
    pairs = Pairs(PAIRED, FULL[PAIRED], cheap[PAIRED], torch.zeros(500, dtype=torch.bool))
    return fit_cascade(pairs, labels_of(labelled), np.ones(1500, bool), groups)


def decided(cascade, cheap, novel=False):
    model, gate, _ = cascade
    return gate.decides(model.scores(cheap), nearness_of(model, cheap), torch.full((len(cheap),), novel))


@pytest.mark.parametrize("support", [2000, 20])
def test_a_left_out_query_gets_the_score_of_a_fit_without_its_label(support, monkeypatch):
    monkeypatch.setattr(ridge, "SUPPORT", support)
    space, queries, rows = Space(FULL[:90]), (FULL + 0.4 * noise(1))[:90], torch.arange(30)
    targets = torch.eye(3)[TRUTH[:30]]
    without = ridge.solve(space, rows[:-1], targets[:-1], 0.3)
    expected = space.kernel_of(queries[29:30], without.support) @ without.weights
    torch.testing.assert_close(ridge.solve(space, rows, targets, 0.3, queries).left_out[-1:], expected)
    torch.testing.assert_close(space.kernel_of(FULL[:30], rows), space.kernel(rows, rows))


def test_queries_are_also_scored_by_groups_and_where_labels_were_learned():
    stretched = Stretched(torch.eye(12).roll(1, 0), lambda *_: torch.eye(12).flip(0), np.zeros(90, bool))
    labels, unseen, groups = labels_of(range(45), 90), np.arange(90) > 20, torch.arange(90) // 5
    held = hold_out(Space(FULL[:90]), labels, unseen, groups, stretched, queries=FULL[1:91])
    for scores in (held.scores, held.by_groups):
        assert torch.equal(scores.argmax(1), TRUTH[held.rows + 1])


def test_the_cascade_recovers_what_cheap_vectors_lose_with_a_part_of_the_full_ones():
    cascade = cascade_for(cheap := FULL + 0.4 * noise(1))
    by_cheap, scores = decided(cascade, cheap[:1000]), cascade.model.scores(cheap[:1000])
    assert (scores.argmax(1) == TRUTH[:1000]).float().mean() < 0.94
    scores = scores.where(by_cheap[:, None], cascade.model.scores(FULL[:1000]))
    accuracy = float((scores.argmax(1) == TRUTH[:1000]).float().mean())
    assert accuracy > 0.97
    assert by_cheap.float().mean() > 0.6
    assert float(cascade.fit.confidence(lead(scores)).mean()) == pytest.approx(accuracy, abs=0.05)


def test_the_figures_count_a_mistake_that_only_the_cheap_vector_makes():
    cheap = FULL.clone()
    cheap[1002] = FULL[1003]
    fit = cascade_for(cheap, groups=torch.arange(1500) // 6).fit
    for predicted in (fit.left_out, fit.by_groups.predicted):
        assert [row for row in PAIRED[:60] if predicted[row] != TRUTH[row]] == [1002]
    assert not fit.doubtful.any()


def test_unfamiliar_images_get_the_full_encoder_and_so_do_all_where_cheap_vectors_tell_nothing():
    cascade, usual = cascade_for(FULL), torch.eye(12)[:3]
    assert decided(cascade, usual).all()
    assert not decided(cascade, usual, novel=True).any()
    assert not decided(cascade, usual + 3 * torch.eye(12)[8]).any()
    assert cascade_for(noise(1)) is None


def test_a_rare_class_has_its_own_margin_and_one_without_images_the_widest():
    scores = torch.tensor([[1.0, 0, 0]] * 495 + [[0.7, 0.3, 0]] * 5)
    assert margins_for(scores, (torch.arange(500) >= 495).long()).tolist() == pytest.approx([0, 0.4, 0.4])
