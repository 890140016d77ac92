"""Is it the images or the settings? Digits with the settings of `--scale photographs`.

    python -m stopgrad.lab.papers.tian2021.findings.same_settings

Without EMA, a symmetric predictor collapses on CIFAR-10, but not on digits.

Here it trains on digits with the projector, optimizer, batch size and number of steps of CIFAR-10. If it then
ends as on CIFAR-10, the settings explain the difference. The trials are in results/findings/same_settings.
"""

from stopgrad.lab.findings import RESULTS, arguments, as_on_photographs, completed, table, verdict
from stopgrad.lab.ledger.rules import All, Collapses, Survives
from stopgrad.lab.ledger.schema import Arm, Trained
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.papers.tian2021.arms import column_arm

STORE = TrialStore(RESULTS / "same_settings")
SEEDS = (1, 2, 3)

SYMMETRIC = Trained(
    id="tian2021-same-settings",
    section="Table 3",
    title="Linear predictors without EMA",
    claim="With the settings of CIFAR-10, a symmetric predictor can collapse on digits. A free one does not.",
    base=as_on_photographs("tian2021"),
    arms=(
        Arm("free", column_arm("no EMA, no bias", False).changes),
        Arm("symmetric", column_arm("no EMA, no bias", True).changes),
    ),
    seeds=SEEDS,
    rule=All(Collapses("symmetric", fraction=0.3), Survives("free")),
)


def main() -> None:
    """Print the finding."""
    arguments(__doc__, draws=False)
    row = completed(SYMMETRIC, STORE)
    print(verdict(row))
    print(table(row, ("z.std", "z.effective_rank", "z.collapsed", "p.collapsed")))


if __name__ == "__main__":
    main()
