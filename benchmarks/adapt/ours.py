"""Our sides of the benchmark. A command runs as a user would type it, in a process of its own."""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import torch

import stopgrad as sg
from benchmarks.adapt.sets import Vectors, files_of
from stopgrad.adaptation.features import Cache
from stopgrad.adaptation.fit import fit, sample_of
from stopgrad.adaptation.head import Candidate, Head
from stopgrad.adaptation.pipeline import Inputs
from stopgrad.adaptation.plan import held_out
from stopgrad.config.adapt import validate_adapt
from stopgrad.evaluation.passes import drawn
from stopgrad.run import Run
from stopgrad.runs.processes import launch


def command(*words: object) -> dict[str, float]:
    """Run stopgrad; return its seconds and its peak memory (on Linux, at least this process's)."""
    began = time.monotonic()
    process = subprocess.Popen([sys.executable, "-m", "stopgrad", *map(str, words)])
    _, status, used = os.wait4(process.pid, 0)
    if status:
        sys.exit(f"stopgrad {words[0]} failed")
    return {"seconds": round(time.monotonic() - began), "peak_gb": round(used.ru_maxrss * 1024 / 1e9, 2)}


def adapted(folder: Path, out: Path, *flags: object) -> dict[str, Any]:
    """Adapt with the labels hidden from all choices; return what that cost and what it chose."""
    hidden = ("--set", "choose_by=rule", "--set", "keep_features=true")
    cost = command("adapt", "--data", folder, "--out", out, *hidden, *flags)
    run = Run(out)
    about, sizes = run.summary["adapted"], [source["size"] for source in run.settings["sources"]]
    plan = {"images": run.settings["images"], "views": run.settings["views"], "sizes": sizes}
    kept = {key: about[key] for key in ("forward_seconds", "traits", "chosen", "ignored")}
    return {"seconds": cost["seconds"]} | plan | kept | {"published": run.summary["published"]}


def heads(out: Path, others: bool) -> Iterator[tuple[str, Vectors, dict[str, Any]]]:
    """Yield the vectors of an adapted run, and with ``others`` those of other heads on its cached features.

    A run plans the same with and without ``choose_by=rule``, so the features are those of a run with labels.
    """
    settings = validate_adapt(Run(out).settings)
    inputs = Inputs.open(settings, launch(settings))
    features, sources, traits = inputs.features(settings, Cache(Run(out).folder.features, inputs.fabric))
    data, sample = inputs.dataset, sample_of(features, sources)
    val, test, _ = held_out(settings.images, len(data.val), len(data.test), labelled=True)
    found, labels = [], []
    for name, count in (("train", len(sample.rows)), ("val", val), ("test", test)):
        part = getattr(data, name)
        rows = drawn(part, len(part))
        known = [sample.features[:, :1]] if name == "train" else list(features.blocks(name, count))
        rest = [features.of(name, rows[count:], [0])] if count < len(part) else []
        found.append(torch.cat(known + rest)[:, 0])
        labels.append(part.labels[rows])

    def vectors(head: Head) -> Vectors:
        return Vectors(head(torch.cat(found[:2])), torch.cat(labels[:2]), head(found[2]), labels[2])

    hidden = fit(features, sources, traits)
    yield "hidden", vectors(hidden.head), {}
    if not others:
        return
    yield "first", vectors(hidden.unchanged), {}
    rule = Candidate(**hidden.about["chosen"])
    reduced = replace(sample, features=sample.features[:, :1]).reduced(rule)
    whitening = sg.solve(*[reduced.features[:, 0]] * 2, rule.ridge, 0, settings.width)
    yield "whitened", vectors(reduced.head.then(whitening)), {}
    unchosen = shutil.ignore_patterns("choice.pt", "moments.pt")
    copy = shutil.copytree(features.cache.folder, out / "with-labels", ignore=unchosen, dirs_exist_ok=True)
    features = replace(features, settings=settings.but(choose_by="auto"), cache=Cache(copy, inputs.fabric))
    chosen = fit(features, sources, traits)
    yield "labels", vectors(chosen.head), {key: chosen.about[key] for key in ("chosen", "tried")}


def pretrained(folder: Path, out: Path, *flags: str) -> Vectors:
    command("pretrain", "--data", folder, "--time", "3m", "--out", out, *flags)
    found = []
    for part in ("train", "test"):
        sg.embed(out, out / f"{part}.npz", folder / part, quiet=True)
        with np.load(out / f"{part}.npz") as file:
            vectors = dict(zip(file["ids"], torch.from_numpy(file["vectors"]), strict=True))
        files, labels = files_of(folder, part)
        found += [torch.stack([vectors[f"{file.parent.name}/{file.name}"] for file in files]), labels]
    return Vectors(*found)
