"""How long a person waits in the labelling page of a large folder, from an answer to the next pictures.

    python -m benchmarks.vectors.page_latency --work FOLDER

The server is that of `stopgrad label`, with a real run and all its vectors. The images are noisy patterns of
16 pixels, and the encoder has only patches, so that they are embedded in minutes. A client sends the requests
of the page: it saves, asks for the next images, and loads them. The summary comes after. The CPU time
includes the client's, but not the fit of "Check", which has a process of its own. No browser is used.
"""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

import numpy as np
from PIL import Image

import stopgrad as sg
from benchmarks.harness import machine, markdown, options, save, spread

CLASSES, SIDE, NOISE = 8, 16, 60
ROUNDS, RANDOM, FIELDS = 9, 24, 600
COLUMNS = ("until saved", "until the next pictures", "the summary, once")
Images = list[dict[str, Any]]


def kind(name: str) -> str:
    return f"class {int(Path(name).stem) % CLASSES}"


def run_of(work: Path, count: int) -> Path:
    """Return a run that has embedded so many images."""
    photos, run = work / f"photos-{count}", work / f"run-{count}"
    if not (vectors := work / f"vectors-{count}.npz").exists():
        photos.mkdir(parents=True, exist_ok=True)
        random = np.random.default_rng(0)
        patterns = random.uniform(60, 200, (CLASSES, 4, 4, 3))
        for number in range(count):
            blots = random.normal(patterns[number % CLASSES], NOISE).clip(0, 255).astype(np.uint8)
            Image.fromarray(blots).resize((SIDE, SIDE)).save(photos / f"{number}.bmp")
        sources = [{"weights": "patches", "size": SIDE}]
        sg.adapt(photos, run, sources=sources, images=500, brief=True, quiet=True)
        sg.embed(run, vectors, quiet=True)
    return run


def run_of_objects(work: Path) -> Path:
    """Return a run that has embedded `FIELDS` fields with 32 objects each."""
    fields, masks, run = work / "fields", work / "masks", work / "run-objects"
    if not (vectors := work / "vectors-objects.npz").exists():
        random = np.random.default_rng(0)
        patterns = random.uniform(60, 200, (CLASSES, 4, 4, 3))
        mask = np.kron(np.arange(1, 33).reshape(4, 8), np.pad(np.ones((12, 12)), 2)).astype(np.uint8)
        for folder in (fields, masks):
            folder.mkdir(parents=True, exist_ok=True)
        for number in range(FIELDS):
            blots = np.vstack([np.hstack(random.normal(patterns, NOISE)) for _ in range(4)])
            pixels = blots.clip(0, 255).astype(np.uint8).repeat(4, 0).repeat(4, 1)
            Image.fromarray(pixels).save(fields / f"{number}.png")
            Image.fromarray(mask).save(masks / f"{number}.png")
        sources = [{"weights": "patches", "size": SIDE}]
        sg.adapt(fields, run, objects=masks, sources=sources, images=500, brief=True, quiet=True)
        sg.embed(run, vectors, quiet=True)
    return run


def in_field(work: Path, labels: int) -> str:
    """Return the CPU seconds from an answer in "Whole field" until the guesses of that field have come."""

    def kind_of(name: str) -> str:
        return f"class {int(name.partition('/x')[2].partition('_')[0]) // SIDE}"

    run, seconds = run_of_objects(work), []
    ids = np.random.default_rng(0).permutation(np.load(work / "vectors-objects.npz")["ids"]).tolist()
    with served(run, {name: kind_of(name) for name in ids[:labels]}) as client:
        client.wait()
        client.ask("field_classes", file="0.png")
        for name in ids[labels : labels + ROUNDS]:
            began = time.process_time()
            client.ask("labels", [{"id": name, "label": kind_of(name), "asked": "confirmed"}])
            client.ask("field_classes", file=name.partition("/")[0])
            seconds.append(time.process_time() - began)
    return spread(seconds)


class Client:
    """Sends the requests of the page."""

    def __init__(self, address: str) -> None:
        self.address, self.table, self.opener = address, "", build_opener(ProxyHandler({}))
        self.table = self.ask("state")["table"]

    def ask(self, path: str, content: object = None, **query: object) -> Any:
        """Return the reply to a request, which is a POST if it has a ``content``."""
        data = None if content is None else json.dumps(content).encode()
        headers = {"content-type": "application/json", "x-table": self.table}
        request = Request(f"{self.address}/api/label/{path}?{urlencode(query)}", data, headers)
        with self.opener.open(request) as reply:
            return reply.read() if path == "image" else json.load(reply)

    def wait(self) -> None:
        """Wait until nothing is computed in the background."""
        time.sleep(1)
        while (progress := self.ask("progress"))["busy"]:
            time.sleep(1)
        assert not progress["failure"], progress["failure"]

    def timed(self, fetch: Callable[[], Images]) -> list[str]:
        """Return the CPU seconds of the `COLUMNS`."""
        images, seconds = fetch(), []
        for _ in range(ROUNDS):
            assert images
            answers = [{"asked": "confirmed", **one, "label": kind(one["id"])} for one in images]
            began = time.process_time()
            self.ask("labels", answers)
            saved = time.process_time()
            for image in (images := fetch()):
                self.ask("image", id=image["id"])
            shown = time.process_time()
            seconds.append((saved - began, shown - began))
        self.ask("summary")
        return [*map(spread, zip(*seconds, strict=True)), f"{time.process_time() - shown:.1f}"]


@contextmanager
def served(run: Path, labels: dict[str, str]) -> Iterator[Client]:
    with TemporaryDirectory(dir=run.parent) as folder:
        lines = (f"{name},{label},chosen\n" for name, label in labels.items())
        (table := Path(folder, "labels.csv")).write_text("id,label,asked\n" + "".join(lines), "utf-8")
        with sg.label(
            run, labels=table, accuracy=99.9, port=0, browser=False, block=False, quiet=True
        ) as page:
            yield Client(page.address)


def measured(client: Client) -> dict[str, list[str]]:
    for _ in range(RANDOM // 4):  # from 20 on, the summary fits the classifier
        drawn = client.ask("next", only_random=True)
        client.ask("labels", [one | {"label": kind(one["id"])} for one in drawn])
    client.wait()
    queue: Images = []

    def next_one() -> Images:
        queue[:] = queue[1:] or client.ask("next")
        return queue[:1]

    times = {"One by one": client.timed(next_one)}
    times["Many at once"] = client.timed(lambda: client.ask("grid", {"name": kind("0")}))
    while client.ask("check", {})["stage"] == "waiting":
        client.wait()
    return times | {"Check": client.timed(lambda: client.ask("check", {})["images"])}


def main() -> None:
    parser = options(__doc__)
    parser.add_argument("--work", type=Path, required=True, help="folder for the images, which are kept")
    parser.add_argument("--images", type=int, default=100_000)
    parser.add_argument("--labels", type=int, nargs="+", default=[500, 20_000])
    given = parser.parse_args()
    run, lines = run_of(given.work, given.images), [["labels", "tab", *COLUMNS]]
    for labels in given.labels:
        with served(run, {f"{number}.bmp": kind(str(number)) for number in range(labels)}) as client:
            lines += [[f"{labels:,}", tab, *times] for tab, times in measured(client).items()]
    about = f"{given.images:,} images. CPU seconds after an answer: median (least..most) of {ROUNDS}."
    field = f"Whole field, with {32 * FIELDS:,} objects and 2,000 labels: {in_field(given.work, 2000)}\n"
    parts = "# Waiting in the labelling page", machine("torch"), about, markdown(lines).rstrip(), field
    print(page := "\n\n".join(parts))
    if given.write:
        save("page_latency", page)


if __name__ == "__main__":
    main()
