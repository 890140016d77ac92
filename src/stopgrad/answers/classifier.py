"""Fit a classifier to few labels, calibrate it, and find labels that the others speak against."""

from typing import NamedTuple

import numpy as np
import torch
from numpy.typing import NDArray
from sklearn.linear_model import LogisticRegression
from torch import Tensor
from torch.nn.functional import one_hot

from stopgrad.answers.labels import Ints, Labels, Mask
from stopgrad.answers.model import Model, lead
from stopgrad.answers.ridge import Solution, from_other_folds, group_folds, in_turns, solve
from stopgrad.answers.space import Space
from stopgrad.answers.trust import ByGroups
from stopgrad.errors import UsageError

RIDGE, RIDGES = 0.04, (0.2, 1.0)
"""The ridge for each label per class, and its limits. Many labels can outvote a wrong one."""
SHARPNESS = 3.0
"""Factor of the scores in the softmax that ranks labels by doubt."""
WRONG = 0.9
"""The confidence in another class above which a label is doubtful."""
FEWEST_WITNESSES = 5
"""Labels that a class needs before one is doubted. Chosen images differ from each other on purpose."""
PRIOR = ((0.0, 0.4), (0.6, 0.95))
"""Leads, and how often they are usually right. Each counts as `PRIOR_LABELS` labels in the calibration."""
PRIOR_LABELS = 10


class Fit(NamedTuple):
    """A classifier, and for each of N images that has a label, what all other labels say about it.

    ``left_out`` is the class that they give it. ``doubt`` goes from 0 to 1, and only ranks.
    """

    model: Model
    left_out: Ints
    doubt: NDArray[np.float64]
    doubtful: Mask
    against: NDArray[np.float64]
    """The confidence in another class, for doubtful labels; otherwise 0."""
    by_groups: ByGroups | None = None


def solve_classes(space: Space, labels: Labels, rows: Tensor) -> Solution:
    """Fit a score for each class to the labels of ``rows``."""
    return solve(space, rows, *_targets_and_ridge(labels, rows))


def _targets_and_ridge(labels: Labels, rows: Tensor) -> tuple[Tensor, float]:
    ridge = float(np.clip(RIDGE * len(rows) / len(labels.classes), *RIDGES))
    return one_hot(torch.from_numpy(labels.index)[rows], len(labels.classes)), ridge


def fit_classes(
    space: Space, labels: Labels, unseen: Mask | None = None, groups: Tensor | None = None
) -> Fit:
    """Fit all labels. Only those that are ``unseen`` by the encoder calibrate; `UsageError` for one class.

    ``groups`` (N,) numbers the scenes or patients. The confidence is that for new groups, unless most images
    without a label share their group with one that has a label.
    """
    if len(labels.classes) < 2:
        raise UsageError(
            f"all labels are of one class, '{''.join(labels.classes)}'; label a second class too"
        )
    rows = in_turns(labels.index)
    solution, truth = solve_classes(space, labels, rows), torch.from_numpy(labels.index)[rows]
    scores = solution.left_out
    testable = truth.bincount()[truth] > 1  # the only label of a class cannot be predicted
    fair = testable if unseen is None else testable & torch.from_numpy(unseen)[rows]
    slope, intercept = _calibration(lead(scores)[fair], (scores.argmax(1) == truth)[fair])

    own = torch.arange(len(rows)), truth
    behind = scores.amax(1) - scores[own]
    doubtful = np.zeros(len(labels.index), bool)
    outvoted = (behind > 0) & (torch.sigmoid(slope * behind + intercept) > WRONG)
    doubtful[rows] = (outvoted & (truth.bincount()[truth] >= FEWEST_WITNESSES)).numpy()
    against = np.zeros(len(labels.index))
    against[rows] = torch.sigmoid(slope * behind + intercept).numpy()
    left_out, doubt = np.full(len(labels.index), -1), np.zeros(len(labels.index))
    left_out[rows] = scores.argmax(1).numpy()
    doubt[rows] = ((1 - (SHARPNESS * scores).softmax(1)[own]) * testable).numpy()

    by_groups = None
    if groups is not None and (fold := group_folds(truth, groups[rows])) is not None:
        scores = from_other_folds(space, rows, *_targets_and_ridge(labels, rows), fold)
        by_groups = ByGroups(np.full(len(labels.index), -1), groups)
        by_groups.predicted[rows] = scores.argmax(1).numpy()
        beside_a_label = torch.isin(groups, groups[rows]).numpy()[~labels.known]
        if 2 * beside_a_label.sum() <= len(beside_a_label):
            folds_of_class = torch.cat([truth[fold == one].unique() for one in fold.unique()]).bincount()
            fair = fair & (folds_of_class[truth] > 1)
            slope, intercept = _calibration(lead(scores)[fair], (scores.argmax(1) == truth)[fair])
    model = Model.of(space, solution, labels.classes, (slope, intercept))
    return Fit(model, left_out, doubt, doubtful, against * doubtful, by_groups)


def _calibration(leads: Tensor, right: Tensor) -> tuple[float, float]:
    """Return slope and intercept of Platt's scaling."""
    cases = [(one, outcome, 1.0) for one, outcome in zip(leads.tolist(), right.tolist(), strict=True)]
    for one, share in PRIOR:
        cases += [(one, True, PRIOR_LABELS * share), (one, False, PRIOR_LABELS * (1 - share))]
    values, outcomes, weights = np.array(cases).T
    fitted = LogisticRegression(C=1e3).fit(values[:, None], outcomes, sample_weight=weights)
    return float(fitted.coef_[0, 0]), float(fitted.intercept_[0])
