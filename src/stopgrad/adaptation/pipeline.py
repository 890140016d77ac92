"""A whole run of `stopgrad adapt`: find the sources, look at the images, plan, fit the head, evaluate."""

import hashlib
import logging
import shutil
import time
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from typing import Any

from torch import Tensor

from stopgrad.adaptation.features import Cache, Features, make_views
from stopgrad.adaptation.fit import fit
from stopgrad.adaptation.plan import HALF, Plan
from stopgrad.adaptation.results import finish
from stopgrad.adaptation.rule import Traits
from stopgrad.adaptation.sources import PATCH_IMAGES, Found, find_sources, fit_patches, look, small_images
from stopgrad.config.adapt import RESIZE, AdaptSettings
from stopgrad.config.auto import AMPLE, work_in
from stopgrad.config.machine import describe_device, speed
from stopgrad.data.sources import Dataset, load_dataset
from stopgrad.data.sources.describe import describe
from stopgrad.errors import UsageError
from stopgrad.evaluation.passes import Passes, viewed, whole
from stopgrad.files import write_text
from stopgrad.networks.adapted import Joined, Source
from stopgrad.networks.hub import locate
from stopgrad.progress import display, phase
from stopgrad.run import Run, RunFolder
from stopgrad.runs.fabric import Fabric
from stopgrad.runs.folder import run_logger
from stopgrad.runs.images import as_it_began, log_read, store_splits, what_was_read
from stopgrad.runs.memory import freed_memory_kept
from stopgrad.runs.processes import launch, on_first, peers
from stopgrad.shell import quote

log = logging.getLogger(__name__)


def plan(settings: AdaptSettings, seconds: float | None) -> dict[str, Any]:
    """Return what `run` would do. No run is written, and no weights are downloaded from the hub."""
    fabric = launch(settings)
    with freed_memory_kept(), peers(fabric), display() as shown:
        inputs = Inputs.open(settings, fabric)
        if not fabric.is_global_zero:
            return {}
        planned = inputs.plan(shown.started, seconds).to_dict()
    read, skipped = what_was_read(inputs.dataset), inputs.dataset.skipped
    says = [*inputs.notes, *planned["says"], *describe(read, skipped)]
    return planned | {"read": read, "skipped": [asdict(file) for file in skipped], "says": says}


def run(settings: AdaptSettings, folder: RunFolder, seconds: float | None) -> dict[str, Any]:
    """Adapt, or continue the run in ``folder``, whose settings these must then be.

    Returns:
        The summary; an empty dictionary in all processes but the first.

    Raises:
        UsageError: for bad input, or if the images of a resumed run have changed.
        PeerLost: if another process has ended.
    """
    fabric = launch(settings)
    resumed, ended = fabric.broadcast((folder.config.exists(), folder.summary.exists()))
    if resumed and ended:
        return dict(Run(folder.path).summary) if fabric.is_global_zero else {}
    with freed_memory_kept(), peers(fabric), display() as shown, as_it_began(folder):
        inputs, cache = Inputs.open(settings, fabric), Cache(folder.features, fabric)
        for line in inputs.notes if fabric.is_global_zero else ():
            shown.note(line)
        started, said = shown.started + inputs.download(), []
        if not resumed:
            planned: Plan = on_first(fabric, partial(inputs.plan, started, seconds))
            settings, said = planned.settings, planned.lines()
            for line in said if shown.visible else ():
                shown.note(line)
        if fabric.is_global_zero:
            if not resumed:
                store_splits(folder, inputs.dataset, settings.data)
            write_text(folder.config, settings.to_yaml())
            run_logger(folder)
            log_read(inputs.dataset, show=True)
            for line in (*inputs.notes, *said):
                log.info("%s", line)
        features, sources, traits = inputs.features(settings, cache)
        try:
            fitted = fit(features, sources, traits)
            fitted.about.update(traits=traits._asdict(), notes=inputs.notes)
            first = inputs.found[0]
            published = None if first.is_patches else first.published
            summary = finish(features, sources, fitted, published, folder, started, seconds)
        except KeyboardInterrupt:
            shown.note(f"stopped; add --resume --out {quote(str(folder.path))} to continue")
            raise
    for skipped in summary.get("skipped", ()):
        log.warning("skipped %s: %s", skipped["path"], skipped["reason"])
    if summary and not settings.keep_features:
        shutil.rmtree(folder.features)
    return summary


@dataclass
class Inputs:
    """The images and the networks of a run. ``notes`` say which default networks are missing."""

    given: AdaptSettings
    fabric: Fabric
    dataset: Dataset
    found: list[Found]
    notes: list[str]
    passes: Passes
    _loaded: dict[int, Source] = field(default_factory=dict)
    _small: dict[int, Tensor] = field(default_factory=dict)
    _traits: Traits | None = None

    @classmethod
    def open(cls, settings: AdaptSettings, fabric: Fabric) -> "Inputs":
        """Find the images and the networks, without loading either."""
        with phase("Finding the images and the networks", kept=False):
            with fabric.rank_zero_first():
                dataset = load_dataset(settings.data, in_memory=False)
            settings = settings.but(data=settings.data.but(**dataset.decided))
            found, notes = on_first(fabric, partial(find_sources, settings.sources))
        return cls(settings, fabric, dataset, found, notes, Passes(fabric.device, settings.data.workers))

    def download(self) -> float:
        """Download the missing weights. Return the seconds that this took, which a time limit leaves out."""
        began = time.monotonic()
        for number, one in enumerate(self.found):
            if (file := one.download) is not None and not (file.done and file.folder.is_dir()):
                with phase(f"Downloading {one.settings.weights} ({file.bytes / 1e6:,.0f} MB)"):
                    here = one.published._replace(weights=str(locate(one.settings.weights)))
                self.found[number] = Found(one.settings, here, file._replace(done=True))
        return time.monotonic() - began

    def plan(self, started: float, seconds: float | None) -> Plan:
        """Look at the images, measure the speed of this process, and fit the run into the time."""
        data, world, paces = self.dataset, self.fabric.world_size, []
        with phase("Looking at the images", kept=False):
            for number in range(len(self.found)):
                source = self._at_half(number)
                size = source.name.size
                versions = whole(size, RESIZE), viewed(make_views(size, self.given.ignore, ())[1], 0, 0)
                paces.append(self.passes.pace(Joined([source]), data.train, size, *versions))
            here = all(one.download is None or one.download.done for one in self.found)
            traits = self.traits() if here else None
        return Plan(
            self.given, self.found, [inside / world for inside, _ in paces],
            max(outside for _, outside in paces) / world, len(data.train), len(data.val), len(data.test),
            data.probe.labels is not None and data.test.labels is not None, traits,
            time.monotonic() - started, seconds,
            machine=describe_device(self.fabric.device, world),
        ).fitted(slow=work_in(None, world * speed(self.fabric.device)) < AMPLE)  # fmt: skip

    def traits(self) -> Traits:
        """Return the traits of the images, as the last pretrained network sees them."""
        if self._traits is None:
            number = max((i for i, one in enumerate(self.found) if not one.is_patches), default=0)
            # at a size that does not depend on the plan, so that a run's config.yaml gives the same traits
            free = replace(self.found[number], settings=self.found[number].settings.but(size=None))
            source = self._source(number, free.size_at(HALF), or_published=True)
            self._traits = look(source, self.dataset.train, self._images(PATCH_IMAGES), self.passes)
        return self._traits

    def features(self, settings: AdaptSettings, cache: Cache) -> tuple[Features, list[Source], Traits]:
        """Load the sources at the sizes of complete settings.

        Raises:
            UsageError: if the cache was made from other images or other weights.
        """
        traits = Traits(*cache.once("traits", lambda: tuple(self.traits())))
        sources = [self._source(number, one.size or 0) for number, one in enumerate(settings.sources)]
        digest = hashlib.sha256()
        for number, (source, one) in enumerate(zip(sources, self.found, strict=True)):
            if one.is_patches:  # clustering would magnify the rounding of another machine
                source.load_state_dict(cache.once(f"patches-{number}", partial(_state, source)))
            else:
                digest.update(list(source.parameters())[-1].cpu().numpy().tobytes())
        for part in (self.dataset.train, self.dataset.val, self.dataset.test):
            digest.update("\n".join(part.ids).encode(errors="backslashreplace"))
        if cache.once("inputs", digest.hexdigest) != digest.hexdigest():
            raise UsageError(
                "--resume: images were added, removed or renamed, or the weights have changed; "
                "start again with another --out"
            )
        guessed = traits.symmetries if settings.ignore is None else ()
        return Features(Joined(sources), self.dataset, settings, guessed, self.passes, cache), sources, traits

    def _at_half(self, number: int) -> Source:
        """Load a source to measure its speed. One that takes only its published size keeps it from now on."""
        one = self.found[number]
        source = self._source(number, one.size_at(HALF), or_published=one.settings.size is None)
        if source.name.size != one.size_at(HALF):
            self.found[number] = replace(one, settings=one.settings.but(size=source.name.size))
        return source

    def _source(self, number: int, size: int, or_published: bool = False) -> Source:
        one = self.found[number]
        if number not in self._loaded or self._loaded[number].name.size != size:
            try:
                source = one.load(size, self.dataset.channels, one.download is None or one.download.done)
            except UsageError:
                if not or_published:
                    raise
                return self._source(number, one.published.size)
            if one.is_patches:
                fit_patches(source, self._images(size), self.given.seed)
            self._loaded[number] = source.to(self.fabric.device)
        return self._loaded[number]

    def _images(self, size: int) -> Tensor:
        if size not in self._small:
            self._small[size] = small_images(self.dataset.train, size)
        return self._small[size]


def _state(source: Source) -> dict[str, Tensor]:
    return {name: weights.cpu() for name, weights in source.state_dict().items()}
