"""The lines of a sweep as means with intervals: in words, and as CSV, Markdown and LaTeX."""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any, NamedTuple

from stopgrad._utils.files import whole_file, write_text
from stopgrad.config.parse import text_of
from stopgrad.jobs.tables import write_table
from stopgrad.lab.ledger.schema import Result
from stopgrad.lab.ledger.scores import BASELINES, BEFORE_TRAINING, SOLVED, START, UNTRAINED, before_training
from stopgrad.lab.ledger.statistics import student
from stopgrad.lab.ledger.store import Record, TrialStore
from stopgrad.lab.ledger.sweep import Line
from stopgrad.report import cautions as of_a_run
from stopgrad.stored.formats import KEY

NAMES = {
    "byol": "BYOL",
    "simsiam": "SimSiam",
    "directpred": "DirectPred",
    "isoloss": "IsoLoss",
    "raft": "RAFT",
    "sigreg": "SIGReg",
    "simclr": "SimCLR",
    "supervised": "supervised",
    UNTRAINED: "untrained",
}


class Measure(NamedTuple):
    """A column: its heading, the names of its number in a trial by preference, and how it is printed."""

    title: str
    numbers: tuple[str, ...]
    scale: float = 100
    digits: int = 1


MEASURES = {
    "knn": Measure("kNN, %", ("knn_balanced", "knn")),
    "linear_probe": Measure("linear, %", ("linear_probe_balanced", "linear_probe")),
    "validation_knn": Measure("validation kNN, %", ("validation_knn",)),
    "quality": Measure("quality, bits", ("quality",), 1, 2),
    "effective_rank": Measure("rank", ("h.effective_rank",), 1, 1),
}
MEASURES |= {
    f"solved_{name}": own._replace(
        title=f"solved layer: {own.title}", numbers=tuple(SOLVED + number for number in own.numbers)
    )
    for name, own in MEASURES.items()
    if name in ("knn", "linear_probe", "quality")
}


def values_of(line: Line, measure: str) -> list[float]:
    """Return one of the `MEASURES` of each finished seed; none if a seed lacks it or has diverged."""
    return [] if _has_diverged(line) else line.numbers(*MEASURES[measure].numbers)


def _has_diverged(line: Line) -> bool:
    return any(record.result.numbers.get("diverged") for record in line.records.values())


def title_of(line: Line) -> str:
    """Return the method of a line as the papers write it."""
    return NAMES.get(line.name, line.name)


def name_of(method: str, values: Mapping[str, Any]) -> str:
    """Return the name of a variant."""
    return ", ".join([method, *(f"{path}={text_of(value)}" for path, value in values.items())])


@dataclass(frozen=True)
class Table:
    """The lines of a sweep, followed by any `BASELINES`."""

    lines: Sequence[Line]

    @classmethod
    def with_baselines(cls, lines: Sequence[Line]) -> "Table":
        """Add the encoders before training, which each trial has measured too: once for each that differs."""
        groups: dict[str, list[Line]] = {}
        for line in lines:
            for record in list(line.records.values())[:1]:
                groups.setdefault(before_training(record.spec), []).append(line)
        found = [(group[0], own) for group in groups.values() if (own := _baseline(group))]
        if len({name_of(own.name, own.values) for _, own in found}) < len(found):  # defaults make them differ
            found = [
                (first, replace(own, values={**first.values, "as for": first.name})) for first, own in found
            ]
        return cls([*lines, *(own for _, own in found)])

    @property
    def axes(self) -> list[str]:
        """The paths of the settings that vary."""
        return list(dict.fromkeys(path for line in self.lines for path in line.values))

    @property
    def measures(self) -> list[str]:
        """The `MEASURES` that are shown. The quality stands in for the accuracies if there are no labels."""
        known = [name for name in MEASURES if any(values_of(line, name) for line in self.lines)]
        return [name for name in known if not (name.endswith("quality") and {"knn", "solved_knn"} & {*known})]

    def cells(self) -> list[list[str]]:
        """Return the heading and the rows as text."""
        rows = [["method", *self.axes, "seeds", *(MEASURES[name].title for name in self.measures)]]
        for line in self.lines:
            done = len(line.records)
            rows.append([
                title_of(line),
                *(text_of(line.values[path]) if path in line.values else "-" for path in self.axes),
                f"{done} of {done + line.missing}" if line.missing else str(done),
                *(_cell(values_of(line, name), MEASURES[name]) for name in self.measures),
            ])  # fmt: skip
        return rows

    def leads(self) -> Iterator[tuple[Line, Line, dict[str, list[float]]]]:
        """Yield a line of the first method, another method's with the same values, and their differences.

        Trials with the same seed see the same views, so the differences are taken seed by seed.
        """
        first = [line for line in self.lines if line.name == self.lines[0].name]
        others = [line for line in self.lines if line.name not in (self.lines[0].name, *BASELINES)]
        for ours in first:
            for other in others:
                if all(ours.values.get(path, value) == value for path, value in other.values.items()):
                    seeds = [seed for seed in ours.records if seed in other.records]
                    pair = [replace(own, records={s: own.records[s] for s in seeds}) for own in (ours, other)]
                    each = {name: [values_of(own, name) for own in pair] for name in self.measures}
                    found = {
                        name: [a - b for a, b in zip(*both, strict=False)] for name, both in each.items()
                    }
                    if any(found.values()):
                        yield ours, other, found

    def cells_of_leads(self) -> list[list[str]]:
        """Return the heading and the rows of the `leads` as text; nothing if there are none."""
        shown = [name for name in self.measures if name != "effective_rank"]
        rows = []
        for ours, other, found in self.leads():
            values = {**other.values, **ours.values}
            rows.append([
                f"{title_of(ours)} minus {title_of(other)}",
                *(text_of(values[path]) if path in values else "-" for path in self.axes),
                str(max(map(len, found.values()))),
                *(_cell(found[name], MEASURES[name], "+") for name in shown),
            ])  # fmt: skip
        return rows and [
            ["difference", *self.axes, "seeds", *(MEASURES[name].title for name in shown)],
            *rows,
        ]

    def legend(self) -> str:
        """Return the sentences that say what the numbers are."""
        said = (
            "Each number is the mean over the seeds, with half the width of its 95 % interval (Student's t)."
        )
        if {"knn", "solved_knn"} & {*self.measures}:
            said += " kNN and linear are accuracies on test images. Choose settings by the validation kNN."
        if {"quality", "solved_quality"} & {*self.measures}:
            said += " The images have no labels, so the quality of the features stands in for an accuracy."
        said += " The rank is the effective rank of the features."
        return " ".join([said, *about_solved(self.lines), *_about_untrained(self.lines)])

    def rows(self) -> list[dict[str, Any]]:
        """Return the lines for JSON. Accuracies are fractions."""
        return [
            {
                "method": line.name,
                "values": dict(line.values),
                "seeds": list(line.records),
                "missing": line.missing,
                **{name: _summary(values_of(line, name)) for name in MEASURES},
            }
            for line in self.lines
        ]

    def rows_of_leads(self) -> list[dict[str, Any]]:
        """Return the `leads` for JSON."""
        return [
            {
                "method": ours.name,
                "minus": other.name,
                "values": {**other.values, **ours.values},
                **{name: _summary(values) for name, values in found.items()},
            }
            for ours, other, found in self.leads()
        ]

    def columns(self) -> dict[str, list[Any]]:
        """Return the columns of ``table.csv``: for each measure the mean, the deviation and the interval."""
        rows = self.rows()
        columns = self._labels(self.lines) | {"seeds": [len(line.records) for line in self.lines]}
        for name in MEASURES:
            for part in ("mean", "std", "low", "high") if any(row[name] for row in rows) else ():
                column = name if part == "mean" else f"{name}_{part}"
                columns[column] = [row[name] and row[name][part] for row in rows]
        return columns

    def trials(self, store: TrialStore, folder: Path) -> dict[str, list[Any]]:
        """Return the columns of ``trials.csv``: every number of every trial, and its run below ``folder``."""
        own = [(line, seed, record) for line in self.lines for seed, record in line.records.items()]
        own = [trial for trial in own if trial[2].name]
        records = [record for _, _, record in own]
        names = dict.fromkeys(name for record in records for name in record.result.numbers if name != KEY)
        runs = [store.run_of(record) for record in records]
        return {
            **self._labels([line for line, _, _ in own]),
            "seed": [seed for _, seed, _ in own],
            "run": [run and Path(run).relative_to(folder).as_posix() for run in runs],
            **{name: [record.result.numbers.get(name) for record in records] for name in names},
        }

    def write(self, folder: Path, store: TrialStore, notes: Sequence[str]) -> dict[str, str]:
        """Write the tables into a folder that holds the store, and return the kind of each -> its path."""
        names = {"csv": "table.csv", "markdown": "table.md", "latex": "table.tex", "trials": "trials.csv"}
        paths = {kind: folder / name for kind, name in names.items()}
        tables, said = list(filter(None, [self.cells(), self.cells_of_leads()])), [self.legend(), *notes]
        texts = 1 + len(self.axes)
        write_text(paths["markdown"], "\n".join([*(markdown(own, texts) for own in tables), _plain(said)]))
        comments = "".join(
            f"% {' '.join(line.split())}\n" for line in [r"Needs \usepackage{booktabs}.", *said]
        )
        write_text(paths["latex"], comments + "\n".join(latex(own, texts) for own in tables))
        for kind, columns in (("csv", self.columns()), ("trials", self.trials(store, folder))):
            with whole_file(paths[kind]) as temporary:
                write_table(temporary, columns)
        return {kind: str(path) for kind, path in paths.items()}

    def _labels(self, lines: Sequence[Line]) -> dict[str, list[Any]]:
        def cell(line: Line, path: str) -> Any:
            value = line.values.get(path, "")
            return value if type(value) in (int, float) else text_of(value)

        values = {path: [cell(line, path) for line in lines] for path in self.axes}
        return {"method": [line.name for line in lines], **values}


def failures(lines: Sequence[Line]) -> list[str]:
    """Return a sentence for each run that has diverged or collapsed."""
    sentences = []
    for line in lines:
        is_one_of_several = sum(other.name == line.name for other in lines) > 1
        name = name_of(title_of(line), line.values if is_one_of_several else {})
        for seed, record in line.records.items():
            numbers = record.result.numbers
            if numbers.get("diverged"):
                sentences.append(f"{name} diverged with seed {seed}.")
            elif numbers.get("z.collapsed") and line.name != UNTRAINED:
                sentences.append(f"{name} collapsed with seed {seed}, which is in its mean.")
    return sentences


def about_solved(lines: Sequence[Line]) -> list[str]:
    """Return the sentences that tell the two encoders of a run apart, if any has a solved last layer."""
    if not any(line.numbers(f"{SOLVED}knn", f"{SOLVED}quality") for line in lines):
        return []
    return [
        'In the columns "solved layer", the last layer was replaced after the training by the closed form of '
        "linear BYOL, whatever the method is, unless the run had collapsed. The runs export that encoder. "
        "All other columns describe the encoder as the method has trained it."
    ]


def _about_untrained(lines: Sequence[Line]) -> list[str]:
    """Return a sentence if the untrained encoder has taken anything from the images."""
    specs = [record.spec for line in lines if line.name == UNTRAINED for record in line.records.values()]
    own = [
        spec["settings"] for spec in specs if spec.get("settings", {}).get("evaluation", {}).get("calibrated")
    ]
    if not own:
        return []
    first = "" if own[0]["encoder"]["first_layer"] == "random" else "its first layer and "
    return [
        f"The untrained encoder is the one that the first step gets: {first}the statistics of any batch "
        "normalisation are taken from the images."
    ]


def unscored(lines: Sequence[Line]) -> list[str]:
    """Return a sentence about the lines that are known only with their solved layer."""
    solved = [line for line in lines if line.numbers(f"{SOLVED}knn", f"{SOLVED}quality")]
    names = [
        title_of(line) for line in solved if not line.numbers("knn", "quality") and not _has_diverged(line)
    ]
    if not names:
        return []
    return [
        f"The stored trials of {', '.join(dict.fromkeys(names))} have test scores only with the solved "
        "layer, because their encoders were not kept as trained. If an earlier version has made them, "
        "--repeat-older trains them again."
    ]


def cautions(lines: Sequence[Line], read: dict[str, Any]) -> list[str]:
    """Return sentences on the test images: uneven classes, copies, too few. ``read`` describes the splits."""
    finished = (record.result.numbers for line in lines for record in line.records.values())
    plain = ({name.removeprefix(SOLVED): value for name, value in own.items()} for own in finished)
    scored = next((numbers for numbers in plain if "knn" in numbers), None)
    if scored is None:
        return []
    copies = {kind: int(scored.get(f"copies.{kind}", 0)) for kind in ("exact", "near", "of")}
    sentences = of_a_run.cautions({"knn": scored["knn"], "copies": copies, "read": read})
    if "knn_balanced" in scored:
        sentences.insert(0, "The classes are uneven, so the accuracies are balanced: each counts the same.")
    return sentences


def markdown(rows: Sequence[Sequence[str]], texts: int) -> str:
    r"""Return a heading and rows as a table. The first ``texts`` columns hold text, the others numbers.

    >>> print(markdown([["method", "kNN"], ["a|b", "1 ± 2"]], 1), end="")
    | method | kNN |
    |---|---:|
    | a\|b | 1 ± 2 |
    """
    head, *body = (f"| {' | '.join(map(_escaped, row))} |\n" for row in rows)
    return "".join([head, "|---" * texts + "|---:" * (len(rows[0]) - texts) + "|\n", *body])


def latex(rows: Sequence[Sequence[str]], texts: int) -> str:
    """Return the same as `markdown` as a ``tabular`` with the rules of booktabs."""
    head, *body = (
        " & ".join(_in_latex(cell, is_text=not at or column < texts) for column, cell in enumerate(row))
        + r" \\"
        for at, row in enumerate(rows)
    )
    begin = r"\begin{tabular}{" + "l" * texts + "r" * (len(rows[0]) - texts) + "}"
    return "\n".join([begin, r"\toprule", head, r"\midrule", *body, r"\bottomrule", r"\end{tabular}", ""])


_LATEX = str.maketrans(
    {sign: f"\\{sign}" for sign in "&%$#_{}"}
    | {"\\": r"\textbackslash{}", "~": r"\textasciitilde{}", "^": r"\textasciicircum{}", "|": r"\textbar{}"}
    | {"<": r"\textless{}", ">": r"\textgreater{}", "[": "{[}", "*": "{*}", "\n": " "}
)


def _in_latex(cell: str, is_text: bool) -> str:
    if cell == "-":
        return "--"
    return cell.translate(_LATEX) if is_text or " of " in cell else "$" + cell.replace("±", r"\pm") + "$"


def _escaped(text: str) -> str:
    """Escape what Markdown would interpret. An underscore within a word means nothing."""
    return re.sub(r"[\\|*`<\[$~&]|(?<![^\W_])_|_(?![^\W_])", r"\\\g<0>", " ".join(text.split()))


def _plain(sentences: Sequence[str]) -> str:
    return "\n\n".join(map(_escaped, sentences)) + "\n"


def _cell(values: Sequence[float], measure: Measure, sign: str = "") -> str:
    if not values:
        return "-"
    found = student([measure.scale * value for value in values])
    mean = f"{found.mean:{sign}z.{measure.digits}f}"
    if found.n == 1:
        return mean
    unit = 10**measure.digits  # an interval is rounded outward
    return f"{mean} ± {math.ceil(round((found.high - found.mean) * unit, 6)) / unit:.{measure.digits}f}"


def _summary(values: Sequence[float]) -> dict[str, Any] | None:
    if not values:
        return None
    found = student(values)
    return asdict(found) | ({} if found.n > 1 else dict.fromkeys(("std", "low", "high")))


def _baseline(lines: Sequence[Line]) -> Line | None:
    """Return the line of the encoder with which these lines have started; None if it was not measured."""
    records: dict[int, Record] = {}
    for seed, record in ((seed, record) for line in lines for seed, record in line.records.items()):
        name = START if record.spec["settings"]["encoder"]["weights"] else UNTRAINED
        numbers = record.result.numbers.items()
        own = {key.removeprefix(f"{name}."): value for key, value in numbers if key.startswith(f"{name}.")}
        if own and seed not in records:
            records[seed] = replace(record, result=Result(own), name="")
    if not records:
        return None
    shared = {p: v for p, v in lines[0].values.items() if all(line.values.get(p) == v for line in lines)}
    values = {path: value for path, value in shared.items() if path.partition(".")[0] in BEFORE_TRAINING}
    return Line(name, values, dict(sorted(records.items())), 0)
