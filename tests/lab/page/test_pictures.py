"""What holds for the pictures of all claims."""

import numpy as np
import pytest

from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.papers import EXPERIMENTS
from stopgrad.theory.figures import style

DRAWN = [name for name, experiment in EXPERIMENTS.items() if experiment.picture]


@pytest.mark.parametrize("name", DRAWN)
def test_a_picture_is_empty_without_arms(name):
    figure = EXPERIMENTS[name].picture(Row(EXPERIMENTS[name], None, frozenset("1"), {})).figure()
    assert figure.data == ()
    assert figure.layout.height > 0


def test_every_figure_of_the_papers_is_drawn():
    assert {name for name, e in EXPERIMENTS.items() if "-fig" in name and not e.figure} <= set(DRAWN)


def test_a_logarithmic_axis_has_gaps_at_values_that_it_cannot_show():
    figure = style.sketch("t", "s", panels=["", ""])
    for col in (1, 2):
        style.line(figure, [0, 1, 2, 3], [5, 0, -1, 7], "line", style.BLUE, col=col)
    style.logarithmic(figure, "y", col=2)
    linear, logarithmic = figure.data
    np.testing.assert_array_equal(linear.y, [5, 0, -1, 7])
    np.testing.assert_array_equal(logarithmic.y, [5, np.nan, np.nan, 7])
    np.testing.assert_array_equal(logarithmic.x, [0, 1, 2, 3])
