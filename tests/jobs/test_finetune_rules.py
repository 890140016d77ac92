"""Which labels are withheld, what an image is trained towards, and when the teacher is kept."""

import numpy as np
import pytest
import torch
from torch import nn

from stopgrad.classifiers.labels import Labels, lots_of
from stopgrad.jobs.finetuning.withheld import withheld, without
from stopgrad.labels.known import Known
from stopgrad.methods.self_training import SelfTraining
from stopgrad.training.finetuning.comparison import Comparison
from stopgrad.training.finetuning.material import Material

COUNT = 300
ROWS = np.arange(COUNT)
NOWHERE = ROWS < 0


def known_of(index, random=NOWHERE, groups=None, learned=NOWHERE):
    labels = Labels(("a", "b", "c"), index, np.where(random, "random", ""))
    groups = None if groups is None else torch.from_numpy(groups)
    lots = lots_of(list(map(str, ROWS)))
    return Known(labels, None, "", groups, None, lots, NOWHERE, learned, learned, ())


def first(count):
    return np.where(count > ROWS, ROWS % 3, -1)


def test_random_and_test_labels_are_withheld_and_no_others_if_they_are_enough():
    random, test = (ROWS >= 80) & (ROWS < 95), ROWS >= 95
    assert np.flatnonzero(withheld(known_of(first(100), random), test)).tolist() == list(range(80, 100))


@pytest.mark.parametrize(("labels", "random", "held"), [(100, 0, 20), (100, 5, 20), (300, 0, 30), (12, 0, 3)])
def test_labels_are_set_aside_until_they_are_enough(labels, random, held):
    found = withheld(known_of(first(labels), random > ROWS), NOWHERE)
    assert found.sum() == held
    assert found[:random].all()
    assert not found[labels:].any()


def test_groups_are_set_aside_whole_and_only_unlearned_ones():
    groups = ROWS // 7
    held = withheld(known_of(first(140), groups=groups, learned=(ROWS % 7 == 0) & (ROWS < 70)), NOWHERE)
    assert held.sum() == 21
    assert np.array_equal(held, np.isin(groups, groups[held]))
    assert not held[:70].any()


def test_the_last_label_of_a_class_is_never_set_aside():
    for row in range(8):
        index = np.where(ROWS < 8, ROWS % 2, -1)
        index[row] = 2
        assert not withheld(known_of(index), NOWHERE)[row]


def test_the_teacher_knows_neither_withheld_labels_nor_their_classes():
    taught = without(known_of(first(9)), ROWS % 3 == 1).labels
    assert (taught.classes, taught.index[:10].tolist()) == (("a", "c"), [0, -1, 1] * 3 + [-1])


def test_an_epoch_repeats_labels_and_has_no_checked_image():
    material = Material.of_noise(["a", "b"], 1000, 1, 1)
    material.labels[:] = torch.tensor([0] * 16 + [1] * 4 + [-1] * 980)
    material.checked[900:] = True
    times = material.epoch().bincount(minlength=1000)
    assert times.tolist() == [8] * 16 + [15] * 4 + [1] * 880 + [0] * 100


def learner_with(opinions):
    encoder = nn.Linear(4, 4)
    encoder.width = 4
    learner = SelfTraining(smoothing=0).build(encoder, 2)
    learner.teach(torch.tensor(opinions), torch.tensor([0.5, 0.5]))
    return learner


def test_the_teacher_decides_at_first_and_the_moving_average_later():
    learner = learner_with([[0.9, 0.1], [0.0, 0.0]])
    own = torch.tensor([[0.2, 0.8]] * 2)
    guesses = learner.guess(own, learner.opinions)
    assert guesses.classes.tolist() == [0, 1]
    assert guesses.confidence.tolist() == pytest.approx([0.9, 0.8])
    assert learner.weigh(guesses, learner.opinions).tolist() == [1, 0]
    learner.say.fill_(1)
    guesses = learner.guess(own, learner.opinions)
    assert guesses.classes.tolist() == [1, 1]
    assert learner.weigh(guesses, learner.opinions).tolist() == [1, 1]


def test_a_class_that_takes_over_is_held_back():
    learner = learner_with([[0.0, 0.0]])
    learner.shares.copy_(torch.tensor([0.9, 0.1]))
    assert learner.guess(torch.tensor([[0.7, 0.3]]), learner.opinions).classes.tolist() == [1]


@pytest.mark.parametrize(("label", "towards"), [(-1, 0), (1, 1)])
def test_a_label_overrules_the_teacher(label, towards):
    learner = learner_with([[0.99, 0.01]] * 4)
    learner([torch.randn(4, 4)] * 2, torch.full((4,), label), torch.arange(4)).loss.backward()
    assert learner.classifier[1].bias.grad[towards] == pytest.approx(-0.5)
    assert all(weights.grad is None for weights in learner.average.parameters())


@pytest.mark.parametrize(
    ("differing", "confidence", "known", "matches"),
    [(7, 0.92, 0, True), (9, 0.92, 0, False), (39, 0.6, 0, True), (9, 0.9, 4, True), (9, 0.9, 5, False)],
)
def test_a_network_may_differ_as_often_as_its_teacher_doubts(differing, confidence, known, matches):
    rows, teacher = torch.arange(100), torch.zeros(100, dtype=torch.int64)
    truth = torch.where(rows < known, teacher, -1)
    compared = Comparison.of((rows < differing).long(), teacher, torch.full((100,), confidence), truth)
    assert compared.matches is matches
    assert (compared.labels, compared.teacher_right, compared.network_right) == (known, known, 0)
