"""Label a folder of files named CLASS--NAME through the routes of the real `stopgrad label`."""

import json
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

import psutil
from sklearn.metrics import accuracy_score, balanced_accuracy_score

Row = dict[str, Any]


def class_of(name: str) -> str:
    return name.partition("--")[0]


def accuracies(truth: Any, predicted: Any) -> Row:
    return {
        "accuracy": accuracy_score(truth, predicted),
        "balanced": balanced_accuracy_score(truth, predicted),
    }


def memory_of(process: psutil.Process) -> int:
    """Return bytes. On Linux, a page that several processes share is divided among them."""
    return process.memory_full_info().pss if psutil.LINUX else process.memory_info().rss


class Page:
    """A client of the labelling page. It notes the command's largest memory, and the time of its steps."""

    def __init__(self, process: psutil.Popen) -> None:
        began = time.monotonic()
        if not (line := process.stdout.readline()):
            sys.exit("stopgrad label has ended without a page")
        self.process, self.address, self.memory = process, json.loads(line)["address"], 0
        self.headers, self.opener = {"content-type": "application/json"}, build_opener(ProxyHandler({}))
        self.headers["x-table"] = self.ask("summary")["table"]
        self.looked = time.monotonic()
        self.shown, self.waits, self.summaries = list[float](), list[float](), list[float]()
        self.steps = defaultdict(float, {"Opening the page": self.looked - began})

    def ask(self, route: str, body: object = None) -> Any:
        """Get a route, or post a body to it."""
        content = None if body is None else json.dumps(body).encode()
        with self.opener.open(Request(f"{self.address}/api/label/{route}", content, self.headers)) as reply:
            return json.load(reply) if reply.headers.get_content_subtype() == "json" else reply.read()

    def answer(self, labels: int, pause: float) -> Row:
        """Give so many offered images their true label, each after a pause. Return the last answer."""
        while len(self.shown) < labels:
            for offer in self._timed(self.waits, "next")[: labels - len(self.shown)]:
                self.ask(f"image?{urlencode({'id': offer['id']})}")
                self.shown.append(time.monotonic())
                self._timed(self.summaries, "summary")  # asked after each label, while the person looks
                self.state_after(max(0, pause - self.summaries[-1]))
                self._timed(self.waits, "labels", [answer := offer | {"label": class_of(offer["id"])}])
        return answer

    def _timed(self, times: list[float], route: str, body: object = None) -> Any:
        asked = time.monotonic()
        reply = self.ask(route, body)
        times.append(time.monotonic() - asked)
        return reply

    def state_after(self, seconds: float) -> Row:
        """Wait, and return the progress; exit if the background work has failed."""
        time.sleep(seconds)
        with suppress(psutil.NoSuchProcess):
            family = [self.process, *self.process.children(recursive=True)]
            self.memory = max(self.memory, sum(map(memory_of, family)))
        if (state := self.ask("progress"))["failure"]:
            sys.exit(state["failure"])
        titles = filter(None, (state["task"], state["step"] and state["step"]["title"]))
        before, self.looked = self.looked, time.monotonic()
        self.steps[": ".join(titles) or "Waiting for labels"] += self.looked - before
        return state


@contextmanager
def labelling(work: Path, flags: list[str]) -> Iterator[Page]:
    words = [
        "label",
        "photos",
        "--out",
        "run",
        "--labels",
        "labels.csv",
        "--port",
        "0",
        "--no-browser",
        "--json",
    ]
    command = [sys.executable, "-m", "stopgrad", *words, *flags]
    with psutil.Popen(command, cwd=work, stdout=subprocess.PIPE) as process:
        try:
            yield Page(process)
        finally:
            process.terminate()
