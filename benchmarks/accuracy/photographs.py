"""Which method and which encoder: short trainings on photographs.

    python -m benchmarks.accuracy.photographs --cifar FOLDER --imagenette FOLDER --weights FILE --write

The folders hold JPEGs, a subfolder a class: the 50,000 training images of CIFAR-10
(https://www.cs.toronto.edu/~kriz/cifar.html) and those of Imagenette (https://github.com/fastai/imagenette).
What the figures are read on is held out of them. Each row is one run of `stopgrad pretrain` with the defaults
for photographs, but for what it names. What is finished stands in benchmarks/results/photographs.json and is
not run again, so that the command may be stopped and given again. About an hour on two cores.

FILE holds the weights of EfficientNet-Lite0 as timm saves them. Rows that need it are left out without it.

The defaults of the recipe ``photographs`` follow these tables.
"""

import json
import tempfile
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import stopgrad as sg
from benchmarks.harness import ROOT, load, options, save
from stopgrad._utils.files import write_text

PAGE = ROOT / "benchmarks/results/photographs.md"
START = "<!-- benchmarks/accuracy/photographs.py --write writes from here -->"
COLUMNS = {"cifar": "CIFAR-10", "imagenette": "Imagenette"}
ADAMW = {"optimizer": {"name": "adamw"}, "lr": 0.002}
SGD = {"optimizer": {"name": "sgd", "momentum": 0.9, "weight_decay": 4e-4}, "lr": 0.1}
RANDOM = {"encoder": {"first_layer": "random"}}
HIDDEN = {"projector": {"kind": "mlp", "hidden": [512], "out": 128}}
SHORTLY = "Two epochs each; of CIFAR-10 with 20,000 photographs."
METHODS = ("directpred", "byol", "simsiam", "simclr", "vicreg")
ALONE = {"method": "isoloss", "views": "simclr-32", "target": "ema", "teacher": None}
NETWORK, WEIGHTS = "timm/tf_efficientnet_lite0", "FILE"
STARTED = {
    "model": NETWORK, "weights": WEIGHTS, "epochs": 1, "batch_size": 32, "data": {"limit": 3000},
    "evaluation": {"images": 64},
}  # fmt: skip
TAUGHT = {
    "method": "distil", "target": {"name": NETWORK, "weights": WEIGHTS}, "epochs": 3,
    "data": {"limit": 20_000},
}  # fmt: skip

Changes = dict[str, Any]


@dataclass(frozen=True)
class Table:
    """What is compared.

    Attributes:
        title, about: what stands above it.
        flag: what the first column holds.
        rows: for each of its values and each set, what is changed of the defaults.
    """

    title: str
    about: str
    flag: str
    rows: Mapping[str, Mapping[str, Changes]]


def _shortly(**changes: Any) -> dict[str, Changes]:
    """Two epochs, of CIFAR-10 with 20,000 photographs."""
    return {
        "cifar": {"epochs": 2, "data": {"limit": 20_000}, **changes},
        "imagenette": {"epochs": 2, **changes},
    }


TABLES = (
    Table(
        "Which method",
        "Each with `--time 2.5m` and the same optimiser; none was tuned for this table.", "`--method`",
        {
            name: {"cifar": {"time": "2.5m", **changes}}
            for name, changes in {
                "`isoloss` with the patterns": {},
                "`isoloss` without them": ALONE,
                **{f"`{name}`": {"method": name} for name in METHODS},
            }.items()
        },
    ),
    Table(
        "IsoLoss and the optimiser",
        "Without the patterns, each with `--time 2.5m`. SGD has the settings of the recipe `isoloss`.",
        "method and optimiser",
        {
            f"`{method['method']}`, {name}": {"cifar": {"time": "2.5m", **method, **optimizer}}
            for name, optimizer in (("Muon", {}), ("SGD", SGD))
            for method in (ALONE, {"method": "directpred"})
        },
    ),
    Table(
        "Which encoder and resolution",
        f"With `patches`. {SHORTLY}", "changed",
        {
            "resnet-s, at most 64 pixels": _shortly(method="patches"),
            "`--model resnet-m`": _shortly(method="patches", model="resnet-m"),
            **{
                f"`--set view_size={size}`": {
                    "imagenette": {"epochs": 2, "method": "patches", "view_size": size}
                }
                for size in (32, 96)
            },
        },
    ),
    Table(
        "What the recipe brings",
        f"With `patches`, and with one setting changed. {SHORTLY}", "changed",
        {
            name: {"cifar": _shortly(method="patches", **changes)["cifar"]}
            for name, changes in {
                "nothing": {},
                "`optimizer.name=adamw`, `lr=0.002`": ADAMW,
                "`encoder.first_layer=random`": RANDOM,
                "`projector.kind=mlp`, `hidden=[512]`, `out=128`": HIDDEN,
                "all three": {**ADAMW, **RANDOM, **HIDDEN},
            }.items()
        },
    ),
    Table(
        "From pretrained weights",
        "EfficientNet-Lite0 at 64 pixels, one epoch on 3,000 photographs. The gain is over its starting "
        "weights.\nIf it is 0, these were exported.", "method and batch size",
        {
            name: {"imagenette": {**STARTED, **changes}}
            for name, changes in {
                "its own teacher, 128": {"batch_size": 128},
                "its own teacher, 32, the default": {},
                "its own teacher, 64, Muon with `lr=0.003`": {
                    "batch_size": 64, "optimizer": {"name": "muon", "momentum": 0.95}, "lr": 0.003,
                },
                "`isoloss` without a teacher, 32, `views=simclr-32`, `lr=0.0001`": {
                    "method": "isoloss", "teacher": None, "views": "simclr-32", "lr": 1e-4,
                    "data": {"limit": 3000, "image_size": 96},
                },
                "`isoloss` and its own teacher, 32": {
                    "method": "isoloss", "teacher": {"alone": 0.4}, "views": "mild", "lr": 1e-3,
                    "data": {"limit": 3000, "image_size": 128},
                },
                **{f"`{name}` and its own teacher, 32": {"method": name} for name in METHODS[:3]},
            }.items()
        },
    ),
    Table(
        "A small student",
        "`resnet-s` learns from EfficientNet-Lite0, for three epochs on 20,000 photographs.", "projector",
        {
            name: {"cifar": {**TAUGHT, "projector": {"kind": "mlp", "hidden": hidden, "out": 1280}}}
            for name, hidden in {"one hidden layer, the default": [512], "linear": []}.items()
        },
    ),
)  # fmt: skip


def key(data: str, changes: Changes) -> str:
    """What a run is called in the file of results."""
    return f"{data} {json.dumps(changes, sort_keys=True)}"


def run(folder: Path, changes: Changes, weights: Path | None) -> dict[str, Any]:
    """The figures of a run that is made now."""
    changes = _with_weights(changes, weights)
    changes["recipe"] = "continue" if "weights" in changes else "photographs"
    data = {"name": str(folder), **changes.pop("data", {})}
    with tempfile.TemporaryDirectory() as place:
        began = time.perf_counter()
        summary = sg.pretrain(data, out=Path(place) / "run", quiet=True, **changes)
        return {**figures(summary), "took": (time.perf_counter() - began) / 60}


def _with_weights(value: Any, weights: Path | None) -> Any:
    """A copy of nested changes, with the file in place of `WEIGHTS`."""
    if isinstance(value, dict):
        return {name: _with_weights(inner, weights) for name, inner in value.items()}
    return str(weights) if value == WEIGHTS else value


def figures(summary: Mapping[str, Any]) -> dict[str, Any]:
    """What is kept of a run's summary; ``took``, beside it, is the minutes from the command to its end."""
    kept = (
        "method",
        "epochs",
        "knn",
        "linear_probe",
        "linear_probe_20",
        "learned",
        "verdict",
        "images_per_second",
    )
    compared = ("trained", "untrained", "start", "raw_pixels")
    beside = {name: (summary[name] or {}).get("knn") for name in compared}
    return {**{name: summary[name] for name in kept}, **beside}


def page(results: Mapping[str, dict[str, Any]]) -> str:
    """results/photographs.md: the words that stand there, and the tables of what has been run."""
    before = PAGE.read_text(encoding="utf-8").partition(START)[0]
    return f"{before}{START}\n\n" + "\n".join(filter(None, (_drawn(table, results) for table in TABLES)))


def _drawn(table: Table, results: Mapping[str, dict[str, Any]]) -> str:
    """A table as Markdown, of the rows that have been run; nothing without any."""
    sets = [data for data in COLUMNS if any(data in row for row in table.rows.values())]
    lines = [[table.flag, *(COLUMNS[data] for data in sets)], ["---"] * (len(sets) + 1)]
    for name, row in table.rows.items():
        cells = [results.get(key(data, row[data])) if data in row else None for data in sets]
        if any(cells):
            lines.append([name, *("-" if cell is None else _cell(cell) for cell in cells)])
    if len(lines) == 2:
        return ""
    drawn = "\n".join(f"| {' | '.join(line)} |" for line in lines)
    return f"### {table.title}\n\n{table.about}\n\n{drawn}\n"


def _cell(found: Mapping[str, Any]) -> str:
    return f"{100 * found['knn']:.1f} % ({100 * found['learned']['knn_gain']:+.1f})"


def missing(results: Mapping[str, Any]) -> Iterator[tuple[str, Changes]]:
    """What has not been run yet, in the order of the page."""
    for table in TABLES:
        for row in table.rows.values():
            for data, changes in row.items():
                if key(data, changes) not in results:
                    yield data, changes


def main() -> None:
    parser = options(__doc__)
    parser.add_argument("--cifar", type=Path, help="folder of photographs")
    parser.add_argument("--imagenette", type=Path, help="folder of photographs")
    parser.add_argument("--weights", type=Path, help="file of EfficientNet-Lite0's weights")
    given = parser.parse_args()
    results = load("photographs")
    for data, changes in missing(results):
        needs_weights = _with_weights(changes, None) != changes
        if (folder := getattr(given, data)) is not None and (given.weights or not needs_weights):
            name = key(data, changes)
            results[name] = found = run(folder, changes, given.weights)
            print(f"{name}: {_cell(found)}", flush=True)
            save("photographs", data=results)
    if given.write:
        write_text(PAGE, page(results))


if __name__ == "__main__":
    main()
