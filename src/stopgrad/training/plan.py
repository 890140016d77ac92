"""Plan a run: what it will do and how long it will take, measured before it starts.

All times are in seconds.
"""

import math
import re
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from datetime import datetime, timedelta
from typing import Any

from stopgrad.config.schema import RunSettings
from stopgrad.data.sources import Skipped
from stopgrad.data.sources.describe import describe
from stopgrad.errors import UsageError
from stopgrad.progress import clock

REST = 8.0
"""Time per encoder that does not depend on the number of images: linear probes, files, the report."""
PAIR = 1.5e-8
"""Time to compare two vectors in the search for neighbours."""
SHOWN = 5000
"""Maximum number of test images in `evaluation.npz`."""
CALIBRATED = 256
"""Maximum number of images from which the untrained encoder gets the statistics of batch normalisation."""
SEVERAL = 8
"""Number of epochs from which a plan has only whole epochs on all images."""
TARGET = 0.95
"""Largest share of the requested time that a plan uses, because machines sometimes slow down."""


def comparison_time(limit: float | None) -> float:
    """Return the longest time for the comparison with a published network, in a run with this time limit."""
    return 45.0 if limit is None else 0.12 * limit


@dataclass(frozen=True)
class Pace:
    """Measured times for the networks and images of a run on this machine.

    Attributes:
        step: time of one optimiser step.
        image: time to embed one image.
        teacher: time for the teacher to embed one image, 0 without a teacher.
        modes: in how many modes an evaluation embeds its images: 2, or 1 if the encoder gives the same
            features in training and in evaluation mode.
    """

    step: float
    image: float
    teacher: float = 0.0
    modes: int = 2


@dataclass(frozen=True)
class TimeLimit:
    """When a training should end, so that the whole run takes the requested time.

    Attributes:
        earliest, latest: if it would end between these, its length does not change. In seconds of
            `time.monotonic`.
    """

    earliest: float
    latest: float

    def steps(self, now: float, planned: int, each: float) -> int:
        """Return how many more steps to train: as many as ``planned``, if they fit.

        ``now`` is the current time, ``each`` the seconds that a step takes.
        """
        fewest, most = (int((end - now) / each) for end in (self.earliest, self.latest))
        return min(max(planned, fewest), most)


@dataclass(frozen=True)
class Plan:
    """The plan of a run, made before it starts from its complete settings.

    ``images``, ``held_out`` and ``weights`` are the numbers of training images, of images for evaluation, and
    of trained weights. ``spent`` is the time from the start of the command until the images are loaded.
    ``labelled`` says whether the images have labels; without them no neighbours are searched.
    ``timed`` says whether the settings were fitted to a time that the user gave. ``comparison`` is the time
    for the comparison with the starting weights as published. ``read`` and ``skipped`` are of the `Survey`.
    """

    settings: RunSettings
    images: int
    held_out: int
    weights: int
    pace: Pace
    spent: float
    labelled: bool = True
    timed: bool = False
    comparison: float = 0.0
    read: dict[str, Any] | None = None
    skipped: tuple[Skipped, ...] = ()

    @property
    def searched(self) -> int:
        """Number of labelled training images that are embedded at the end."""
        classes = (self.read or {}).get("classes", {})
        labelled = sum(counts["train"] for counts in classes.values()) or self.images
        return min(self.images, labelled, self.settings.evaluation.labelled or labelled)

    machine: Sequence[str] = ()
    """Lines about the device."""

    @property
    def steps(self) -> int:
        """Number of steps in an epoch."""
        return self.images // self.settings.batch_size

    @property
    def asking(self) -> float:
        """Time for the teacher to embed the images before the first step."""
        return self.images * self.pace.teacher

    @property
    def sample(self) -> float:
        """Time to embed the images of an evaluation once. They are of the validation or the test part."""
        return min(self.settings.evaluation.images, self.held_out / 2) * self.pace.image

    @property
    def look(self) -> float:
        """Time of one evaluation: unchanged images and two views in each mode, and images with labels."""
        bank = self.labelled * min(self.settings.evaluation.images, self.images) * self.pace.image
        return 3 * self.pace.modes * self.sample + bank

    @property
    def first_look(self) -> float:
        """Time of the evaluation before the first step."""
        calibrated = self.settings.evaluation.calibrated and not self.settings.has_start
        return self.look + calibrated * CALIBRATED * self.pace.image

    @property
    def epoch(self) -> float:
        """Time of one epoch, including its share of the evaluations."""
        return self.steps * self.pace.step + self.look / self.settings.evaluation.every

    @property
    def training(self) -> float:
        """Time of all epochs."""
        return self.settings.epochs * self.epoch

    @property
    def encoders(self) -> int:
        """Number of encoders that are evaluated at the end."""
        return 1 + self.settings.has_start + self.settings.has_control

    @property
    def evaluates_teacher(self) -> bool:
        """Whether a teacher is evaluated in addition to these encoders."""
        return self.labelled and self.pace.teacher > 0 and not self.settings.is_own_teacher

    @property
    def embedding(self) -> float:
        """Time to embed one training image at the end. The teacher's share is part of `asking`."""
        return self.labelled * self.encoders * self.pace.image

    @property
    def rest(self) -> float:
        """Time after the last epoch that does not depend on the number of training images."""
        # on test images, the trained encoder is measured as in `look`, and the others in one mode
        passes = 3 * (self.pace.modes + self.encoders - 1)
        if self.labelled:
            held_out = self.held_out * (self.embedding + self.evaluates_teacher * self.pace.teacher)
        else:
            held_out = min(SHOWN, self.held_out / 2) * self.pace.image
            passes += 2 * self.encoders * self.settings.has_start  # validation images choose among them
        calibrated = CALIBRATED * (self.settings.has_control and self.settings.evaluation.calibrated)
        fixed = self.encoders * REST + self.comparison
        return fixed + passes * self.sample + held_out + calibrated * self.pace.image

    @property
    def comparing(self) -> float:
        """Time to compare one training image with all held-out images, for all encoders and the teacher."""
        return self.labelled * (self.encoders + self.evaluates_teacher) * self.held_out * PAIR

    @property
    def evaluation(self) -> float:
        """Time of everything after the last epoch."""
        return self.searched * (self.embedding + self.comparing) + self.rest

    @property
    def seconds(self) -> float:
        """Time of the whole command."""
        return self.spent + self.asking + self.first_look + self.training + self.evaluation

    def limit(self, seconds: float, started: float) -> TimeLimit:
        """Return when the training has to end, if the whole command takes ``seconds`` from ``started`` on."""
        after = self.look + self.evaluation  # the last epoch is evaluated too
        earliest, latest = (started + share * seconds - after for share in (TARGET, 1))
        return TimeLimit(earliest, latest)

    def fitted(self, seconds: float) -> dict[str, Any]:
        """Return the changes to the settings that make the run fit into ``seconds``.

        Raises:
            UsageError: if not even a short training fits.
        """
        left = TARGET * seconds - self.spent - self.first_look
        exact = (left - self.asking - self.evaluation) / self.epoch
        fewest = 1 if self.settings.has_start else 3  # a shorter run uses fewer images instead
        if exact >= fewest:
            if exact >= SEVERAL or (epochs := round(exact)) <= exact:
                return {"epochs": int(exact)}
            # one epoch more, on slightly fewer images, uses the whole time
            limit = int(self.steps * exact / epochs) * self.settings.batch_size
            return {"epochs": epochs, "data": {"limit": limit}}
        batch, embedded = self.settings.batch_size, self.embedding + self.comparing
        look, labelled = self.pace.teacher + embedded, self.searched
        for epochs in range(fewest, 0, -1):
            # teacher and training use fewer images; at most `labelled` of them are embedded at the end
            each, room = epochs * self.pace.step / batch, left - self.rest - epochs * self.look
            images = max(room / (each + look), (room - labelled * embedded) / (each + self.pace.teacher))
            if images >= batch:
                return {"epochs": epochs, "data": {"limit": min(int(images / batch) * batch, self.images)}}
        if self.comparison:  # it can do with a few images
            return replace(self, comparison=0.0).fitted(seconds)
        around = self.spent + self.first_look + self.look + self.rest
        minutes = math.ceil((around + self.pace.step + batch * look) / TARGET / 30) / 2
        raise UsageError(
            f"--time {clock(seconds)}: too short; loading the images, evaluation and report alone take "
            f"{clock(around)}; give --time {minutes:g}m or more"
        )

    def lines(self) -> list[str]:
        """Return the plan as lines of text."""
        own, left = self.settings, self.seconds - self.spent
        end = datetime.now() + timedelta(seconds=left)
        stored = own.data.image_size
        shrunk = "" if stored is None else f", shrunk to {stored}x{stored} pixels"
        return [
            f"{self.images:,} images to train on and {self.held_out:,} to evaluate with{shrunk}",
            *describe(self.read, self.skipped),
            f"{own.method} trains {own.encoder.name} ({self.weights / 1e6:.1f} million weights) at "
            f"{own.view_size}x{own.view_size} pixels for {own.epochs} epoch{'s' if own.epochs > 1 else ''}",
            *self.machine,
            f"{own.batch_size / self.pace.step:,.0f} images per second on this machine: done in about "
            f"{clock(left)}, at {end:%H:%M}",
            *([] if self.timed else ["to choose how long it takes, add for example --time 5m or --time 1h"]),
        ]

    def to_dict(self) -> dict[str, Any]:
        """Return the plan as a dictionary for JSON."""
        own = self.settings
        return {
            "images": self.images,
            "held_out": self.held_out,
            "read": self.read or None,
            "skipped": [asdict(file) for file in self.skipped],
            "method": own.method,
            "model": own.encoder.name,
            "weights": self.weights,
            "view_size": own.view_size,
            "epochs": own.epochs,
            "batch_size": own.batch_size,
            "images_per_second": own.batch_size / self.pace.step,
            "seconds": {
                "start": self.spent + self.asking + self.first_look,
                "training": self.training,
                "evaluation": self.evaluation,
                "all": self.seconds,
            },
            "says": self.lines(),
        }


def seconds_of(length: str | float) -> float:
    """Convert a length of time to seconds: a number, or a text such as "90s", "20m", "2h" or "1h30m".

    Raises:
        UsageError: for anything else.

    >>> seconds_of("90s"), seconds_of("1h30m"), seconds_of(60)
    (90.0, 5400.0, 60.0)
    """
    number = r"(\d+(?:\.\d*)?)"
    parts = re.fullmatch(f"(?:{number}h)?(?:{number}m)?(?:{number}s?)?", str(length).strip().lower())
    hours, minutes, seconds = (float(part or 0) for part in parts.groups()) if parts else (0.0, 0.0, 0.0)
    if not (found := 3600 * hours + 60 * minutes + seconds) > 0:
        raise UsageError(f"--time {length}: not a length of time; write it like 90s, 20m or 2h")
    return found
