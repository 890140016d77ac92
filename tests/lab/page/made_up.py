"""Two made-up experiments with their results, for the tests of the ledger's pages."""

from stopgrad.lab.ledger.rows import Row, read_row
from stopgrad.lab.ledger.rules import All, Always, Collapses, Greater, HoldsIf, Survives
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.papers.tian2021.integral import integral


def trained(**changes) -> Experiment:
    """Two arms and two seeds, whose learned arm is better and whose plain one collapses."""
    fields = {
        "id": "zhang2022-made", "section": "section 9", "title": "Two arms",
        "claim": "Learned beats plain, which collapses.",
        "arms": (Arm("learned", {"method": "simsiam"}), Arm("plain", {"method": "simsiam-np"})),
        "seeds": (1, 2),
        "paper_numbers": {"learned": {"linear_probe": 0.666, "z.collapsed": 0.0}},
        "rule": All(
            Greater("learned", "plain", "linear_probe"), Collapses("plain"), Survives("learned", node="p")
        ),
    }  # fmt: skip
    return Experiment(**(fields | changes))


def exact(**changes) -> Experiment:
    """One number that decides, once as it stands and once under a condition."""
    fields = {
        "id": "tian2021-made", "section": "Eq. 1", "title": "One number", "claim": "c",
        "function": integral, "arms": (Arm("less", {"c": "a"}), Arm("more", {"c": "a", "d": 1})),
        "rule": HoldsIf(
            "d is given",
            All(Always("less", "left", high=0.01), Always("more", "left", high=0.01)),
            Always("more", "left", high=0.01),
        ),
    }  # fmt: skip
    return Experiment(**(fields | changes))


NUMBERS = {
    ("learned", 1): {"linear_probe": 0.8, "z.std": 0.91, "z.collapsed": 0.0, "p.healthy": 1.0},
    ("learned", 2): {"linear_probe": 0.9, "z.std": 0.93, "z.collapsed": 0.0, "p.healthy": 1.0},
    ("plain", 1): {"linear_probe": 0.3, "z.std": 0.01, "z.collapsed": 1.0, "p.healthy": 0.0},
    ("plain", 2): {"linear_probe": 0.4, "z.std": 0.02, "z.collapsed": 1.0, "p.healthy": 0.0},
    ("less", None): {"left": 0.123456},
    ("more", None): {"left": 0.00789},
}


def read(store: TrialStore, *experiments: Experiment) -> list[Row]:
    return [read_row(experiment, store) for experiment in experiments]


def cells(page: str, first: str) -> list[str]:
    """Of the one line of a table that begins so, the cells."""
    (line,) = [line for line in page.splitlines() if line.startswith(f"| {first} |")]
    return line[2:-2].split(" | ")
