"""Fig. 8 of Zhang et al. 2022: accuracy and covariance by InfoNCE's temperature."""

from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.rules import NARROWED, All, Greater
from stopgrad.lab.ledger.schema import SEEDS, Arm, Experiment
from stopgrad.lab.page import traces
from stopgrad.lab.papers.zhang2022.common import PROBE, SHORT
from stopgrad.lab.papers.zhang2022.covariance import correlation
from stopgrad.theory.figures import style


def draw(row: Row) -> style.Sketch:
    """Draw the accuracy and the covariance over the temperature, and the covariance over the epochs."""
    figure = style.sketch(
        "Temperature of InfoNCE: accuracy and covariance",
        "In the paper, a higher temperature leaves more covariance in z and lowers the accuracy. Dots are "
        f"seeds, and squares are means with standard deviations.<br>{traces.SEE}",
        panels=["linear probe", "covariance at the end", "covariance over training"],
        height=320,
    )
    colours, covariance = traces.colours(row.arms), "covariance of z"
    for col, (measure, axis) in enumerate(((PROBE, "accuracy"), ("covariance", covariance)), start=1):
        for arm in row.experiment.arms:
            found, temperature = row.values(arm.name, measure), arm.changes["temperature"]
            traces.seeds(figure, temperature, found, arm.name, colours[arm.name], col=col)
            traces.ends(figure, temperature, {arm.name: found}, colours, "mean of the seeds", col=col)
        style.axes(figure, "τ, temperature", axis, col=col)
        figure.update_xaxes(type="log", tickvals=[0.1, 0.2, 0.5, 1, 5], row=1, col=col)
    figure.update_yaxes(tickformat=".0%", row=1, col=1)
    traces.draw_arms(figure, row, "covariance", colours, col=3)
    style.axes(figure, "epoch", covariance, col=3)
    return figure


TEMPERATURES = (0.1, 0.2, 0.5, 1.0, 5.0)
MORE_CORRELATED = tuple(
    Greater(f"temperature {t:g}", "temperature 0.2", "covariance") for t in TEMPERATURES[3:]
)

FIG8 = Experiment(
    id="zhang2022-fig8",
    section="A.7, Fig. 8",
    title="Temperature of InfoNCE: accuracy and covariance",
    claim="A high temperature, 1 or 5, leaves more covariance in z than 0.2 does, and is less accurate.",
    function=correlation,
    picture=draw,
    quick={"changes": {"epochs": 3}},
    base={"method": "infonce", "probe": True},
    arms=tuple(Arm(f"temperature {t:g}", {"temperature": t}) for t in TEMPERATURES),
    seeds=SEEDS,
    corrected=NARROWED,
    rule=All(
        *MORE_CORRELATED,
        *(Greater("temperature 0.2", f"temperature {t:g}", PROBE) for t in TEMPERATURES[3:]),
    ),
    cost_minutes=25 * 1.5 * SHORT,
)
