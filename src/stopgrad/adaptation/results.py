"""Evaluate an adapted encoder, and write the files that every run has. Test images are read only here."""

import math
import time
from dataclasses import asdict, replace
from typing import Any

import torch
from torch import Tensor

from stopgrad.adaptation.features import Features, make_views
from stopgrad.adaptation.fit import Fitted
from stopgrad.adaptation.plan import REPORT, held_out
from stopgrad.config.adapt import RESIZE, AdaptSettings, checkpoint_settings
from stopgrad.data.sample import Sample, in_colour
from stopgrad.data.sources import ArrayPart, Dataset
from stopgrad.diagnostics import quality
from stopgrad.evaluation.measures import Embedding, measure
from stopgrad.evaluation.passes import drawn, whole
from stopgrad.evaluation.probes import Probed, figures_of
from stopgrad.evaluation.published import Prepared, Published, compare_with_published
from stopgrad.exports import export_encoder
from stopgrad.files import to_json, write_text
from stopgrad.networks.adapted import Source
from stopgrad.networks.encoders import Encoder, EncoderSettings
from stopgrad.progress import phase
from stopgrad.run import Run, RunFolder
from stopgrad.runs.build import DataFacts
from stopgrad.runs.images import size_facts, what_was_read
from stopgrad.runs.loading import SolvedLearner
from stopgrad.runs.results import THUMBNAIL, save_embedding
from stopgrad.runs.time_limit import comparison_time
from stopgrad.stored.checkpoint import save_checkpoint
from stopgrad.stored.formats import METRICS, SUMMARY
from stopgrad.version import VERSION

LAST = 4.0
"""Seconds to write the report of a few images, and to end the process."""


def finish(
    features: Features, sources: list[Source], fitted: Fitted, published: Published | None,
    folder: RunFolder, started: float, limit: float | None,
) -> dict[str, Any]:  # fmt: skip
    """Write the checkpoint, the export, the evaluation and, last, the summary; return the summary.

    All processes embed the held-out images. Then only the first goes on; the others return an empty
    dictionary. The comparison with ``published`` gets the time that is left of ``limit`` since ``started``.
    """
    settings, dataset, passes = features.settings, features.dataset, features.passes
    labelled = None if dataset.test.labels is None else fitted.labelled
    val, test, viewed = held_out(
        settings.images or 0, len(dataset.val), len(dataset.test), labelled is not None
    )

    def embedded(part: str, count: int) -> list[Tensor]:
        both = [(fitted.head(x[:, 0]), fitted.unchanged(x[:, 0])) for x in features.blocks(part, count)]
        return [torch.cat(vectors) for vectors in zip(*both, strict=True)]

    with phase("Embedding the held-out images", val + test):
        parts = [embedded(part, count) for part, count in (("val", val), ("test", test)) if count]
    if not features.cache.fabric.is_global_zero:
        return {}
    h = parts[-1][0]
    with phase("Saving the encoder"):
        result = _save(fitted, sources, settings, dataset, folder)
        _save_pictures(features, h, folder)
        mild, _ = make_views(settings.view_size, settings.ignore, ())
        sample = Sample.of(dataset, mild, RESIZE, settings.seed)
        sample.show(folder.sheet)
    with phase("Measuring the encoder"):
        judged, plain = dataset.without_labels(dataset.test), h
        if judged is not dataset.test:
            viewed = held_out(settings.images or 0, 0, len(judged), labelled=True)[2]
            network = result.on(passes.device)
            plain = passes(network, judged, drawn(judged, viewed), result.size, result.unchanged)[:, 0]
        known = views = result.two_views(passes, replace(dataset, test=judged), viewed)
        nodes = dict.fromkeys(("h", "z", "z_train"), measure(plain, *views))
    after = before = None
    if labelled is not None:
        parts.insert(0, [fitted.head(labelled), fitted.unchanged(labelled)])
        counts = {"probe": len(labelled), "val": val, "test": test}
        taken = {k: getattr(dataset, k).take(drawn(getattr(dataset, k), n)) for k, n in counts.items()}
        dataset, known = replace(dataset, **taken), (parts[0][0], h)
        after, before = (Probed.of(own, dataset, settings.evaluation) for own in zip(*parts, strict=True))
    (figures,) = figures_of([after], dataset, settings.evaluation, passes.device)
    figures["quality"] = quality(*views) if viewed > 1 else math.nan
    copies, compared = before and before.copies(dataset), None
    if published is None:
        speed = 1 / passes.pace(result.on(passes.device), dataset.train, result.size, result.unchanged)[0]
    else:
        left = (
            comparison_time(None)
            if limit is None
            else started + 0.97 * limit - time.monotonic() - test * REPORT - LAST
        )
        compared = compare_with_published(
            result, published, features.dataset, settings.evaluation, passes, left, known
        )
        speed = compared["result"]["images_per_second"]
    row: dict[str, Any] = {
        "kind": "epoch",
        "step": 0,
        "epoch": 0,
        "knn": figures["knn"],
        "quality": figures["quality"],
        **nodes,
    }
    facts = sample.facts | size_facts(dataset)
    start: list[dict[str, Any]] = [{"kind": "start", "step": 0, "epoch": 0, "facts": facts}] if facts else []
    write_text(folder.metrics, "".join(to_json(METRICS.stamped(one)) + "\n" for one in (*start, row)))
    run = Run(folder.path)
    found, seconds = run.examined(run.readings_with(nodes)).to_dict(), time.monotonic() - started
    chosen = fitted.about["chosen"]
    guessed = features.guessed if chosen and chosen["views"] != "mild" else ()
    summary = {
        "method": settings.method,
        "data": settings.data.name,
        "seed": settings.seed,
        "images_per_second": speed,
        **{name: nodes["z"][name] for name in ("std", "effective_rank", "alignment", "uniformity")},
        **figures,
        "learned": _learned(compared) | {"minutes": seconds / 60},
        "published": compared,
        "start": None if before is None else {"knn": before.knn},
        "exported": "adapted" if chosen else "frozen",
        "adapted": {
            "encoder": result.encoder.settings.name,
            "labelled_images": 0 if labelled is None else len(labelled),
            "test_images": test,
            "ignored": [*(settings.ignore or ()), *guessed],
            "forward_seconds": passes.seconds,
            **fitted.about,
        },
        **{key: found[key] for key in ("verdict", "first_bad_step", "cause", "evidence", "fixes")},
        **nodes,
        "copies": copies,
        "read": what_was_read(dataset),
        "skipped": [asdict(file) for file in features.dataset.skipped],
        "run": str(folder.path),
        "stopgrad": VERSION,
    }
    summary = SUMMARY.stamped(summary)
    write_text(folder.summary, to_json(summary, indent=2) + "\n")
    return summary


def _save(
    fitted: Fitted, sources: list[Source], settings: AdaptSettings, dataset: Dataset, folder: RunFolder
) -> Prepared:
    """Build the encoder, and write its checkpoint and its export. Each source normalises its own images."""
    network, channels = fitted.head.on(sources).cpu(), dataset.channels
    own = EncoderSettings(name=network.name, batch_norm="fixed", resize=RESIZE)
    encoder = Encoder(network, own, channels, settings.view_size, network.head.out_features).eval()
    facts = DataFacts.of(dataset)._replace(mean=(0.0,) * channels, std=(1.0,) * channels)
    content = {"settings": checkpoint_settings(settings, own), "data": list(facts), "step": 0}
    save_checkpoint(folder.checkpoint, content | {"learner": SolvedLearner(encoder).state_dict()})
    info = {"mean": facts.mean, "std": facts.std, "method": settings.method, "reading": settings.data.reading}
    export_encoder(encoder, folder.exported, "safetensors", info)
    return Prepared(encoder, facts.mean, facts.std)


def _save_pictures(features: Features, h: Tensor, folder: RunFolder) -> None:
    part = features.dataset.test
    rows = drawn(part, len(h))
    pixels = features.passes(in_colour, part, rows, THUMBNAIL, whole(THUMBNAIL, RESIZE))[:, 0]
    shown = part.take(rows)
    pictures = ArrayPart(pixels.mul(255).round().to(torch.uint8), shown.labels, shown.ids)
    save_embedding(folder, pictures, Embedding(h, h, h), THUMBNAIL, features.dataset)


def _learned(compared: dict[str, Any] | None) -> dict[str, Any]:
    """Return the gain over the published network. Only accuracy can say whether it is ``better``."""
    known: dict[str, Any] = dict.fromkeys(("knn_gain", "quality_gain", "interval", "better"))
    if compared is None:
        return known
    better = compared["interval"][0] > 0 if compared["measure"] == "knn" else None
    gain = {f"{compared['measure']}_gain": compared["gain"]}
    return known | gain | {"interval": compared["interval"], "better": better}
