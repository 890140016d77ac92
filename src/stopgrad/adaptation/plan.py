"""Plan a run of `stopgrad adapt`: which image sizes, how many images and views, and how long they take.

All times are in seconds.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from stopgrad.adaptation.rule import Traits
from stopgrad.adaptation.sources import Found
from stopgrad.config.adapt import AdaptSettings
from stopgrad.errors import UsageError
from stopgrad.progress import clock
from stopgrad.runs.time_limit import TARGET, comparison_time

HALF = 0.5
SHARES = (1.0, 0.875, 0.75, 0.625, HALF, 0.375, 0.25)
"""Image sizes of the first source, as shares of the usual one. The other sources get at most `HALF`."""
SAMPLE = 2000
"""Largest number of images, and of views, whose features are held in memory for the choices."""
FEWEST, FEW, FOR_OBJECTS = 32, 200, 400
"""Numbers of images: that any run needs, that are worth more than sizes up to `HALF`, and that are worth more
than any size for objects. For other images that is `SAMPLE`."""
UNTIMED, MOST_VIEWS = 10_000, 8
"""Largest number of images without a time limit, and largest number of views of each."""
VIEWED = 64, 256
"""Largest number of test images whose quality is measured on two views: with labels, and without."""
REST, SOLVING, CHOOSING, REPORT = 8.0, 4e-3, 1e-2, 6e-3
"""Time to load and write the networks; for each sampled view, to solve, and to use labels; and for each test
image in the report."""


@dataclass(frozen=True)
class Plan:
    """What a run will do.

    Attributes:
        given: the user's settings.
        sources: the networks, with their ``paces``: the time for an image at the size of `HALF`.
        reading: the time to decode and augment an image.
        train, val, test: the numbers of images that there are.
        labelled: whether they have labels.
        traits: what they are like; None if the networks to look at them are not downloaded yet.
        spent: the time from the start of the command.
        limit: the time for the whole command, if any.
        share, images, views: what `fitted` chooses: one of `SHARES`, and the numbers of images and views.
    """

    given: AdaptSettings
    sources: Sequence[Found]
    paces: Sequence[float]
    reading: float
    train: int
    val: int
    test: int
    labelled: bool
    traits: Traits | None
    spent: float
    limit: float | None
    share: float = HALF
    images: int = 0
    views: int = 1
    machine: Sequence[str] = ()
    """Lines about the device."""

    @property
    def sizes(self) -> list[int]:
        """The image size of each source."""
        return [one.size_at(min(self.share, HALF) if i else self.share) for i, one in enumerate(self.sources)]

    @property
    def settings(self) -> AdaptSettings:
        """The settings with everything that depends on the time."""
        sources = [one.settings.but(size=size) for one, size in zip(self.sources, self.sizes, strict=True)]
        return self.given.but(sources=sources, images=self.images, views=self.views)

    @property
    def each(self) -> float:
        """Time to read and embed one image."""
        return self.reading + sum(self._pace(i, size) for i, size in enumerate(self.sizes))

    @property
    def comparison(self) -> float:
        """Time for the comparison with the first source as published."""
        if self.sources[0].is_patches:
            return 0.0
        _, test, viewed = held_out(self.images, self.val, self.test, self.labelled)
        count = min(self.images, SAMPLE) + test if self.labelled else 2 * viewed
        each = self.reading + self._pace(0, self.sources[0].published.size)
        return min(comparison_time(self.limit), count * each)

    @property
    def seconds(self) -> float:
        """Time of the whole command."""
        val, test, viewed = held_out(self.images, self.val, self.test, self.labelled)
        passes = self.images * (1 + self.views) + val + test + 2 * viewed
        solving = min(self.images * self.views, SAMPLE) * (SOLVING + self.labelled * CHOOSING)
        return self.spent + passes * self.each + solving + self.comparison + REST + test * REPORT

    def fitted(self, slow: bool) -> "Plan":
        """Choose the largest size at which enough images fit; then as many images, then views, as fit.

        Without a limit the result depends only on whether the machine is ``slow``, not on its exact speed.

        Raises:
            UsageError: if not even the smallest run fits.
        """
        given, objects = self.given, (self.given.layers or (self.traits or Traits()).layers) == "objects"
        most = min(self.train, given.images or self.train)
        if self.limit is None:
            images = min(most, given.images or (SAMPLE // 2 if slow and objects else UNTIMED))
            views = given.views or min(MOST_VIEWS, max(1, SAMPLE // 4 // images))
            return replace(self, share=HALF if slow and not objects else 1.0, images=images, views=views)
        for share in SHARES:
            enough = FEWEST if share == SHARES[-1] else FEW if share <= HALF else SAMPLE
            images = min(most, enough, FOR_OBJECTS if objects else enough)
            plan = replace(self, share=share, images=images, views=given.views or 1)
            if plan.seconds <= TARGET * self.limit:
                return plan._grown("images", most)._grown("views", given.views or MOST_VIEWS)
        needed = 10 * math.ceil(plan.seconds * 1.25 / 10)
        raise UsageError(
            f"--time {clock(self.limit)}: too short on this machine; give --time {needed}s or more"
        )

    def lines(self) -> list[str]:
        """Return the plan as lines of text."""
        of = "" if self.images == self.train else f" of {self.train:,}"
        lines = [
            f"{self.images:,}{of} images to adapt to, with {self.views} view{'s' * (self.views > 1)} each"
        ]
        for one, size in zip(self.sources, self.sizes, strict=True):
            lines.append(f"features from {one.settings.weights} at {size}x{size} pixels")
            if (file := one.download) is not None:
                state = "already downloaded" if file.done else "to download"
                licence = file.licence or "on its model card"
                lines[-1] += f" (licence {licence}, {file.bytes / 1e6:,.0f} MB {state})"
        if self.traits is None:
            lines.append("sizes and time may change once the downloaded networks have seen the images")
        elif self.given.ignore is None and self.traits.symmetries:
            guessed = " and ".join(self.traits.symmetries)
            lines.append(f"guessed not to matter in these images: {guessed} (if wrong, add --ignore none)")
        lines += self.machine
        left = clock(self.seconds - self.spent)
        lines.append(f"{1 / self.each:,.0f} images per second on this machine: done in about {left}")
        return lines + ["to choose how long it takes, add for example --time 5m"] * (self.limit is None)

    def to_dict(self) -> dict[str, Any]:
        """Return the plan as a dictionary for JSON."""
        sources = [source.model_dump() for source in self.settings.sources]
        for source, one in zip(sources, self.sources, strict=True):
            if (file := one.download) is not None:
                source |= {"licence": file.licence, "bytes": file.bytes, "downloaded": file.done}
        return {
            "method": self.given.method,
            "images": self.images,
            "views": self.views,
            "sources": sources,
            "traits": None if self.traits is None else self.traits._asdict(),
            "images_per_second": 1 / self.each,
            "seconds": {"all": self.seconds},
            "says": self.lines(),
        }

    def _pace(self, source: int, size: int) -> float:
        # attention grows faster than the number of pixels
        return self.paces[source] * (size / self.sources[source].size_at(HALF)) ** 2.05

    def _grown(self, name: str, most: int) -> "Plan":
        """Return the plan with the largest number of images or views, up to ``most``, that fits the limit."""
        best, room = self, TARGET * (self.limit or math.inf)
        while (now := getattr(best, name)) < most:
            middle = (now + most + 1) // 2
            tried = replace(self, **{name: middle})
            best, most = (tried, most) if tried.seconds <= room else (best, middle - 1)
        return best


def held_out(images: int, val: int, test: int, labelled: bool) -> tuple[int, int, int]:
    """Return how many validation and test images are embedded, and of how many test images two views too."""
    if not labelled:
        return (
            0,
            min(test, SAMPLE // 2, max(FEWEST, images // 4)),
            min(test, VIEWED[1], max(16, images // 16)),
        )
    count = min(SAMPLE, max(FEWEST, images * 2 // 3))
    return min(val, max(8, count // 6)), min(test, count), min(test, VIEWED[0], max(16, images // 16))
