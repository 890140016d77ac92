"""A whole study of objects with the README's two commands, and a stand-in for the person at the page.

    python -m benchmarks.vectors.object_study smears FOLDER --work WORK

SET and FOLDER are those of `benchmarks.adapt.objects`. The stand-in sends the page's requests, and answers
with the set's own labels. It labels 150 objects one by one, and then checks until the goal is stated. A
person is slower than the fits, so it waits for one whenever the labels have grown by a quarter.
A second call goes on where the first one ended.

The smears name no patients. Their fields are dealt at random to twelve made-up ones in two arms, which
therefore do not differ.
"""

import csv
import json
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from PIL import Image
from scipy.ndimage import find_objects

from benchmarks import harness
from benchmarks.vectors.page_latency import Client

FIRST, PATIENTS = 150, 12
HEALTHY, STAGES = "healthy", ("ring", "trophozoite", "schizont", "gametocyte")
NUCLEI = ("", "other", "inflammatory", "epithelial", "spindle")
STOPGRAD = (sys.executable, "-m", "stopgrad")


class Truth(NamedTuple):
    """An object's number in its field, its box, and its class; "" if the set's experts could not tell."""

    number: int
    box: tuple[int, ...]
    kind: str


Fields = dict[str, list[Truth]]


def smears(folder: Path, work: Path) -> tuple[Fields, str]:
    """Arrange the fields, and return their true objects and the argument of --objects."""
    listed, fields = json.loads((folder / "annotations.json").read_bytes()), Fields()
    for one, turn in zip(listed, np.random.default_rng(0).permutation(len(listed)), strict=True):
        patient = turn % PATIENTS + 1
        name = f"{('placebo', 'drug')[patient % 2]}/P{patient}/{one['image_name']}"
        linked(folder / "IML_Malaria" / one["image_name"], work / "fields" / name)
        kinds = [
            {"red blood cell": HEALTHY, "difficult": ""}.get(o["type"], o["type"]) for o in one["objects"]
        ]
        boxes = [tuple(int(o["bbox"][key]) for key in "xywh") for o in one["objects"]]
        fields[name] = [Truth(*row) for row in zip(range(1, len(boxes) + 1), boxes, kinds, strict=True)]
    if not (table := work / "boxes.csv").exists():
        with table.open("w", encoding="utf-8", newline="") as file:
            rows = ((name, *one.box) for name, own in fields.items() for one in own)
            csv.writer(file).writerows([("file", "x", "y", "width", "height"), *rows])
    return fields, table.name


def nuclei(folder: Path, work: Path) -> tuple[Fields, str]:
    fields = Fields()
    for file in sorted(folder.glob("images/*/*.jpg")):
        part, name = file.parent.name, f"{file.stem.rpartition('_')[0]}/{file.name}"
        linked(file, work / "fields" / name)
        mask = np.load(folder / "inst" / part / f"{file.stem}.npy")
        kinds, fields[name] = np.asarray(Image.open(folder / "seg_mask" / part / f"{file.stem}.png")), []
        for number, at in enumerate(find_objects(mask), 1):
            if at is not None:
                box = at[1].start, at[0].start, at[1].stop - at[1].start, at[0].stop - at[0].start
                fields[name].append(
                    Truth(number, box, NUCLEI[np.bincount(kinds[at][mask[at] == number]).argmax()])
                )
    return fields, str((folder / "inst").resolve())


def linked(file: Path, link: Path) -> None:
    link.parent.mkdir(parents=True, exist_ok=True)
    if not link.exists():
        link.symlink_to(file.resolve())


@contextmanager
def page(work: Path, objects: str) -> Iterator[Client]:
    """Run the first command until the block ends."""
    flags = ["--objects", objects, "--labels", "labels.csv", "--out", "run", "--no-browser", "--port", "0"]
    with (log := work / "label.log").open("w", encoding="utf-8") as file:
        server = subprocess.Popen([*STOPGRAD, "label", "fields", *flags], cwd=work, stdout=file, stderr=file)
    try:
        while not (address := re.search(r"http://[\w.]+:\d+", said := log.read_text("utf-8"))):
            assert server.poll() is None, said
            time.sleep(1)
        yield Client(address[0])
    finally:
        server.send_signal(signal.SIGINT)
        server.wait()


def answer(client: Client, images: list[dict[str, Any]], fields: Fields) -> dict[str, Any]:
    """Give each object the class of the true one with the nearest box. Return the page's state."""
    answers = []
    for one in images:
        name, _, place = one["id"].rpartition("/")
        box = np.array(re.findall(r"\d+", place)[:4], int)
        kind = min(fields[name], key=lambda own: np.abs(own.box - box).sum()).kind
        answers.append(one | ({"label": kind} if kind else {"label": "", "asked": "skipped"}))
    return client.ask("labels", answers)["state"]


def label_and_check(client: Client, fields: Fields, goal: float, rare: tuple[str, ...]) -> None:
    """Work until the page is done. With ``rare`` classes, the goal is to find those that have turned up."""
    client.wait()
    state, stage, fitted = client.ask("state"), "", 0
    while sum(count for _, count in state["counts"]) < FIRST:
        state = answer(client, client.ask("next"), fields)
    while stage != "done":
        counts, check = dict(state["counts"]), state["check"]
        find = [name for name in rare if name in counts]
        if check["stage"] == "goal" or set(check.get("find", find)) != set(find):
            client.ask("goal", {"accuracy": goal, "find": find})
        stage, images = map((asked := client.ask("check", {})).get, ("stage", "images"))
        state = answer(client, asked["images"], fields) if images else client.ask("state")
        print(
            stage, counts, {key: check.get(key) for key in ("at_least", "to_check", "to_audit")}, flush=True
        )
        if not images or (stage == "check" and sum(counts.values()) > 1.25 * fitted):
            fitted = sum(counts.values())
            client.wait()


def rows_of(table: Path) -> list[dict[str, str]]:
    with table.open(encoding="utf-8-sig", newline="") as file:
        return list(csv.DictReader(file))


def compared(work: Path, fields: Fields, rare: tuple[str, ...]) -> list[list[str]]:
    """Compare the written tables with the truth, by their columns ``file`` and ``object``."""
    kinds = {(name, str(one.number)): one.kind for name, own in fields.items() for one in own}
    rows = [(row, kinds[row["file"], row["object"]]) for row in rows_of(work / "classes.csv")]
    pairs, seen = [(row["class"], kind) for row, kind in rows if kind], len(rows_of(work / "labels.csv"))
    lines = [["objects", f"{len(rows):,}"], ["looked at", f"{seen:,}, or {100 * seen / len(rows):.1f} %"]]
    lines.append(["right", f"{100 * np.mean([given == kind for given, kind in pairs]):.2f} %"])
    if found := [given in rare for given, kind in pairs if kind in rare]:
        lines.append(["infected cells found", f"{sum(found)} of {len(found)}"])
    true, held = Counter((row["file"].rpartition("/")[0], kind) for row, kind in rows if kind), []
    for row in rows_of(work / "classes-shares.csv"):
        if row["by"] == "subfolder" and row["low"]:
            own = {kind: count for (sample, kind), count in true.items() if sample == row["name"]}
            members = rare if row["class"] == "infected" else [row["class"]]
            count, total = sum(own.get(kind, 0) for kind in members), sum(own.values())
            unknown = sum(not kind for one, kind in rows if one["file"].startswith(f"{row['name']}/"))
            least, most = count / (total + unknown), (count + unknown) / (total + unknown)
            held.append(float(row["low"]) - 1e-6 <= most and least <= float(row["high"]) + 1e-6)
    return [*lines, ["intervals of a sample's share that hold the truth", f"{sum(held)} of {len(held)}"]]


def main() -> None:
    parser = harness.options(__doc__)
    parser.add_argument("set", choices=["nuclei", "smears"])
    parser.add_argument("folder", type=Path)
    parser.add_argument("--work", type=Path, required=True)
    parser.add_argument("--goal", type=float, default=90, help="percent right, or of infected cells found")
    given = parser.parse_args()
    fields, objects = {"nuclei": nuclei, "smears": smears}[given.set](given.folder, given.work)
    rare = STAGES if given.set == "smears" else ()
    with page(given.work, objects) as client:
        label_and_check(client, fields, given.goal, rare)
    flags = ["--out", "classes.csv", "--counts", "classes-shares.csv", "--report", "classes.html", "--quiet"]
    flags += ["--sum", f"infected={','.join(rare)}"] if rare else []
    said = subprocess.check_output([*STOPGRAD, "classify", "run", *flags], cwd=given.work, encoding="utf-8")
    table = harness.markdown([["", given.set], *compared(given.work, fields, rare)])
    said = said.replace(f"{given.work.resolve()}/", "")
    print(text := f"{harness.machine('torch')}\n\n{table}\n\n```text\n{said}```\n")
    if given.write:
        harness.save(f"object_study_{given.set}", text)


if __name__ == "__main__":
    main()
