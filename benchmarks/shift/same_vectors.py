"""The rivals' corrections on our own vectors, to tell what `--align` gains from what the encoder gains.

FILES are those that `benchmarks.shift` has cached for other labs. The draws and the accuracies are as there.
"""

from pathlib import Path

import numpy as np

from benchmarks import harness
from benchmarks.shift import rivals
from benchmarks.shift.__main__ import LABELS, balanced, table


def measured(file: Path, draws: int) -> list[dict[str, float]]:
    with np.load(file.with_stem("home")) as at_home, np.load(file) as other:
        home, new = dict(at_home), dict(other)
    ours = [images["vectors"].astype(float) for images in (home, new)]
    corrected = {name: rivals.RIVALS[name](*ours) for name in ("CORAL", "ComBat", "Harmony")}
    corrected["frozen, centred"] = [images["frozen"] - images["frozen"].mean(0) for images in (home, new)]

    def accuracy(seed: int, before: np.ndarray, after: np.ndarray) -> float:
        rows = np.random.default_rng(seed).permutation(len(before))[:LABELS]
        return balanced(rivals.predicted(before[rows], home["labels"][rows], after), new["labels"])

    return [{name: accuracy(seed, *both) for name, both in corrected.items()} for seed in range(draws)]


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("files", type=Path, nargs="+")
    parser.add_argument("--draws", type=int, default=10)
    given = parser.parse_args()
    results = table({file.stem: measured(file, given.draws) for file in given.files})
    machine = harness.machine("skada", "neuroCombat", "harmonypy")
    print(page := f"# The rivals on our vectors, {given.draws} draws\n\n{machine}\n\n{results}")
    if given.write:
        harness.save("shift_same_vectors", page)


if __name__ == "__main__":
    main()
