"""Seconds of every step from a folder to its results: by the command, by Python, and in the page.

Each FOLDER has a subfolder for each class. The steps follow each other on one new run, so a later one finds
the vectors of the earlier ones. A third of the images have a label, but at most 100. A step that computes
vectors can be timed only once, and goes to the command; in a small folder, Python repeats it on a second run.
Such times are kept in --work, and a second call measures only the others again.
Python's times leave out the imports. The page's are those of its requests, without a browser.

`finetune` and `pretrain` are left out, since they take the --time that they are given.
"""

import json
import os
import random
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import stopgrad as sg
from benchmarks import harness
from benchmarks.vectors.page_latency import Client

LABELS, SMALL = 100, 1000


class Step(NamedTuple):
    """The words of a command, and the same as a call. A ``first`` step leaves vectors in the run."""

    words: list[object]
    call: Callable[[], object]
    first: bool = False


def steps(folder: Path, query: Path, table: Path, run: Path, work: Path) -> dict[str, Step]:
    classes, data = work / "classes.csv", {"name": str(folder), "layout": "flat"}
    classify = Step(
        ["classify", run, "--labels", table, "--out", classes],
        partial(sg.classify, run, classes, labels=table, quiet=True),
    )
    refitted = run.with_name("refitted")
    search = Step(["search", run, query], partial(sg.search, run, query, quiet=True))
    embed = Step(["embed", run, "--out", work / "v.npz"], partial(sg.embed, run, work / "v.npz", quiet=True))
    return {
        "adapt": Step(
            ["adapt", "--data", folder, "--set", "data.layout=flat", "--out", run],
            partial(sg.adapt, data, run, quiet=True),
            first=True,
        ),
        "classify, first": classify._replace(first=True),
        "classify, again": classify,
        "embed, the rest": embed._replace(first=True),
        "embed, again": embed,
        "classify --report": Step(
            [*classify.words, "--report", work / "r.html"], partial(classify.call, report=work / "r.html")
        ),
        "label --suggest": Step(
            ["label", run, "--labels", table, "--suggest", 20, "--out", work / "next.csv"],
            partial(sg.suggest, run, 20, work / "others.csv", labels=table, quiet=True),
        ),
        "search": search,
        "duplicates": Step(["duplicates", run], partial(sg.duplicates, run, quiet=True)),
        "refit": Step(
            ["refit", run, "--labels", table, "--out", refitted],
            partial(sg.refit, run, table, refitted, quiet=True),
            first=True,
        ),
        "probe": Step(["probe", run, "--labels", table], partial(sg.probe, run, labels=table)),
        "diagnose": Step(["diagnose", run], partial(sg.diagnose, run)),
        "compare": Step(["compare", run, refitted], partial(sg.compare, run, refitted)),
        "export --format onnx": Step(
            ["export", run, "--format", "onnx", "--out", work / "onnx"],
            partial(sg.export, run, "onnx", work / "onnx-too"),
        ),
    }


def seconds(call: Callable[[], object]) -> float:
    began = time.monotonic()
    call()
    return time.monotonic() - began


def command(words: list[object]) -> None:
    ended = subprocess.run(
        [sys.executable, "-m", "stopgrad", *map(str, words)], capture_output=True, check=False
    )
    assert not ended.returncode, ended.stderr.decode()


def in_the_page(run: Path, table: Path) -> dict[str, float]:
    began, shown = time.monotonic(), list[dict[str, Any]]()
    with sg.label(run, labels=table, port=0, browser=False, block=False, quiet=True) as page:
        client = Client(page.address)

        def show(images: list[dict[str, Any]]) -> None:
            shown[:] = images
            for image in images:
                client.ask("image", id=image["id"])

        def answer() -> None:
            client.ask("labels", [shown[0] | {"label": Path(shown[0]["id"]).parent.name}])
            show(client.ask("next")[:1])

        def classify() -> None:
            client.ask("classify", {})
            while not (state := client.ask("progress"))["classified"]:
                assert not state["failure"], state["failure"]
                time.sleep(0.2)

        show(client.ask("next")[:1])
        found = {"label, until the first image": time.monotonic() - began}
        client.wait()
        actions = {
            "label, an answer": answer,
            "label, the figures": lambda: client.ask("summary"),
            "label, a grid": lambda: show(client.ask("grid", {"name": Path(labelled(table)).parent.name})),
            "label, the map": lambda: (client.ask("map"), client.ask("guesses")),
            "search": lambda: show(client.ask("similar", {"ids": [labelled(table)]})["images"]),
            "duplicates": lambda: client.ask("duplicates"),
            "classify, again": classify,
        }
        return found | {name: seconds(action) for name, action in actions.items()}


def labelled(table: Path) -> str:
    return table.read_text(encoding="utf-8").splitlines()[1].partition(",")[0]


def measured(folder: Path, work: Path) -> dict[str, dict[str, float]]:
    files, run, kept = sorted(folder.glob("*/*")), work / "command/run", work / "first.json"
    run.parent.mkdir(parents=True, exist_ok=True)
    some = random.Random(0).sample(files, min(LABELS, len(files) // 3))
    rows = "".join(f"{file.relative_to(folder).as_posix()},{file.parent.name}\n" for file in some)
    (table := work / "labels.csv").write_text(f"id,label\n{rows}", encoding="utf-8")
    found = json.loads(kept.read_bytes()) if kept.exists() else {"command": {}, "Python": {}}
    with TemporaryDirectory(dir=work) as out:
        again = steps(folder, files[0], table, work / "python/run", Path(out))
        for name, step in steps(folder, files[0], table, run, Path(out)).items():
            if step.first and name in found["command"]:
                continue
            found["command"][name] = seconds(partial(command, step.words))
            if not step.first or len(files) <= SMALL:
                found["Python"][name] = seconds(again[name].call if step.first else step.call)
            kept.write_text(json.dumps(found), encoding="utf-8")
            print(folder.name, name, [round(way.get(name, 0), 1) for way in found.values()], flush=True)
    return found | {"page": in_the_page(run, table)}


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("folders", nargs="+", type=Path, metavar="FOLDER")
    parser.add_argument("--work", type=Path, required=True, help="folder for the runs")
    given = parser.parse_args()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # or each command would compile the package again
    results = {one.name: measured(one.resolve(), given.work.resolve() / one.name) for one in given.folders}
    names = dict.fromkeys(name for ways in results.values() for way in ways.values() for name in way)

    def cell(ways: dict[str, dict[str, float]], name: str) -> str:
        return " / ".join(
            f"{way[name]:.{int(way[name] < 10)}f}" if name in way else "–" for way in ways.values()
        )

    rows = ([name, *(cell(ways, name) for ways in results.values())] for name in names)
    about = f"`{harness.typed(__spec__)}`\n\n{harness.machine('torch')}\n\nSeconds: command / Python / page."
    print(page := f"{about}\n\n{harness.markdown([['', *results], *rows])}")
    if given.write:
        harness.save("whole_job", page)


if __name__ == "__main__":
    main()
