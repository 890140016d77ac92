"""Is it the images or the settings? Digits with the settings of `--scale photographs`.

    python -m stopgrad.lab.papers.halvagal2023.findings.same_settings

Without EMA, DirectPred collapses on digits, but not on CIFAR-10.

Here it trains on digits with the projector, optimizer, batch size and number of steps of CIFAR-10. If it then
ends as on CIFAR-10, the settings explain the difference. The trials are in results/findings/same_settings.
"""

from stopgrad.lab.findings import RESULTS, arguments, as_on_photographs, completed, table, verdict
from stopgrad.lab.ledger.rules import All, Survives
from stopgrad.lab.ledger.schema import DIGITS, Arm, Trained
from stopgrad.lab.ledger.store import TrialStore
from stopgrad.lab.papers.halvagal2023.isoloss import EPS, SAME

STORE = TrialStore(RESULTS / "same_settings")
SEEDS = (1, 2, 3)


DIRECTPRED = Trained(
    id="halvagal2023-same-settings",
    section="section 4",
    title="DirectPred without EMA",
    claim="With the settings of CIFAR-10, DirectPred without EMA does not collapse on digits.",
    base={**DIGITS, "method": "directpred", **EPS, **SAME},
    arms=(
        Arm("all settings", as_on_photographs("halvagal2023")),
        Arm("only the learning rate", {"optimizer": as_on_photographs("halvagal2023")["optimizer"]}),
        Arm("only a floor of 0.001", {"predictor": {"floor": 1e-3}}),
    ),
    seeds=SEEDS,
    rule=All(*(Survives("all settings", node=node) for node in ("z", "p"))),
)


def main() -> None:
    """Print the finding."""
    arguments(__doc__, draws=False)
    row = completed(DIRECTPRED, STORE)
    print(verdict(row))
    print(table(row, ("z.std", "z.effective_rank", "z.collapsed", "p.collapsed")))


if __name__ == "__main__":
    main()
