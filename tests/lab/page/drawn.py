"""Pictures of made-up results, and their traces."""

from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.store import Record
from stopgrad.lab.papers import EXPERIMENTS


def draw(name, results):
    """The picture of a claim, from arm -> seed -> result."""
    records = {
        arm: {seed: Record({}, "", {}, None, 1.0, "", result) for seed, result in of_seed.items()}
        for arm, of_seed in results.items()
    }
    return EXPERIMENTS[name].picture(Row(EXPERIMENTS[name], None, frozenset(), records)).figure()


def of(figure, name, axis="x"):
    """Traces of a name in a panel."""
    return [trace for trace in figure.data if trace.name == name and (trace.xaxis or "x") == axis]


def line(figure, name, axis="x"):
    (found,) = [trace for trace in of(figure, name, axis) if trace.mode == "lines" and trace.fill is None]
    return found
