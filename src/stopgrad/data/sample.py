"""A few images as the encoder sees them: to notice blank or identical ones, and for a sheet to look at.

Shapes: N images, C channels, S side.
"""

import logging
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import torch
from PIL import Image
from torch import Tensor
from torch.nn.functional import interpolate, pad

from stopgrad._utils.files import whole_file
from stopgrad._utils.resize import Resize
from stopgrad.data.decoding.decode import shrink_to
from stopgrad.data.drawings import drawings
from stopgrad.data.own_views import AnyViews, CalledViews
from stopgrad.data.parts import SamplePart, fixed_permutation
from stopgrad.data.role_views import RoleViews
from stopgrad.data.sources import Dataset
from stopgrad.data.views import Views, evaluation_view

log = logging.getLogger(__name__)

IMAGES, COLUMNS, SHOWN_BANDS, LARGEST = 32, 8, 32, 96
FAINT = 1.5 / 255
"""An image is blank if no channel has a larger standard deviation, and a copy if no pixel differs by more."""


@dataclass(frozen=True)
class ViewSample:
    """Whole images (N, C, S, S) in [0, 1], and two views of the first `COLUMNS` of them."""

    images: Tensor
    views: tuple[Tensor, ...]
    samples: Tensor | None = None
    """The inputs (N, *), if the images are drawings of them."""

    @classmethod
    def of(
        cls, dataset: Dataset, views: AnyViews, resize: Resize, seed: int, roles: RoleViews | None = None
    ) -> "ViewSample":
        """Read a fixed choice of the training images; of the validation images for a stream.

        With ``roles``, the views are the first and the last of these.
        """
        part, images, crops = dataset.train, [], []
        if part.is_stream:
            part = dataset.val
        rows = fixed_permutation(len(part))[:IMAGES]
        shown = None
        if isinstance(views, CalledViews):
            shown = views.stacked(part, rows[:COLUMNS].tolist(), 2, seed, 0)
            if isinstance(part, SamplePart):
                return cls._of_samples(part.images[rows], shown)
        with part.read_ahead(rows.tolist()):
            for place, row in enumerate(rows.tolist()):
                image = part.read(row, partial(shrink_to, views.size))
                images.append(evaluation_view(image[None], views.size, resize))
                if place < COLUMNS and isinstance(views, Views):
                    crops.append((roles or views).crops(row, seed=seed, epoch=0).cut(image))
        if isinstance(views, Views):
            made = (roles or views).finish(torch.stack(crops), rows[:COLUMNS], seed=seed, epoch=0)
            return cls(torch.cat(images), tuple(view.clamp(0, 1) for view in made[:: max(1, len(made) - 1)]))
        return cls(torch.cat(images), () if shown is None else shown.clamp(0, 1).unbind())

    @classmethod
    def _of_samples(cls, samples: Tensor, views: Tensor) -> "ViewSample":
        """Draw inputs (N, *) that are no images, and views (2, COLUMNS, *), on one scale if they can."""
        whole, views = drawings(samples[:, None], LARGEST)[:, 0], views.transpose(0, 1)
        if views.shape[2:] != samples.shape[1:]:
            return cls(whole, drawings(views, LARGEST).unbind(1), samples)
        first, *drawn = drawings(torch.cat([samples[:COLUMNS, None], views], dim=1), LARGEST).unbind(1)
        return cls(torch.cat([first, whole[COLUMNS:]]), tuple(drawn), samples)

    @property
    def facts(self) -> dict[str, Any]:
        """For the doctor: ``blank``, the share of blank images, if these are at least half. Or ``copies``,
        the numbers of ``sampled`` and ``different`` images, if at most a quarter is different."""
        share = float((self.images.std((2, 3)).amax(1) < FAINT).float().mean())
        if share >= 0.5 and self.samples is None:
            return {"blank": share}
        rows = (self.images if self.samples is None else self.samples).flatten(1)
        alike = torch.cdist(rows, rows, p=torch.inf) < (FAINT if self.samples is None else 1e-30)
        different = int((~alike.tril(-1).any(1)).sum())
        return (
            {"copies": {"sampled": len(rows), "different": different}} if 4 * different <= len(rows) else {}
        )

    def sheet(self) -> Tensor:
        """Return uint8 (H, W, 3): a row of images, two of views, and other than colours the first's bands."""
        rows, bands = [self.images[:COLUMNS], *self.views], self.images[0, :, None]
        if len(bands) not in (1, 3):
            rows += bands[:: -(-len(bands) // SHOWN_BANDS)].split(COLUMNS)
        side, strips = min(LARGEST, bands.shape[-1]), []
        for row in rows:
            tiles = interpolate(in_colour(row).expand(-1, 3, -1, -1), side, mode="bilinear", antialias=True)
            tiles = pad(tiles, (1, 1, 1, 1, 0, 0, 0, COLUMNS - len(tiles)), value=0.5)
            strips.append(tiles.permute(2, 0, 3, 1).flatten(1, 2))
        return torch.cat(strips).mul(255).round().to(torch.uint8)

    def show(self, path: Path) -> None:
        """Write the sheet as a PNG file, and warn of blank or identical images."""
        with whole_file(path) as temporary:
            Image.fromarray(self.sheet().numpy()).save(temporary)
        facts = self.facts
        if copies := facts.get("copies"):
            log.warning(
                "the images are identical: among %(sampled)d sampled ones are only %(different)d different "
                "pictures; look at %(path)s", {**copies, "path": path},
            )  # fmt: skip
        if share := facts.get("blank"):
            log.warning(
                "%.0f %% of %d sampled images are blank as they are read; look at %s, and check data.range, "
                "data.bands and data.stack", 100 * share, len(self.images), path,
            )  # fmt: skip


def in_colour(images: Tensor) -> Tensor:
    """Return float images with 1 or 3 channels. Blue, green and red each show a third of other bands."""
    if images.shape[1] in (1, 3):
        return images
    if images.shape[1] == 2:
        return images[:, [1, 0, 1]]
    return torch.stack([third.mean(1) for third in reversed(images.tensor_split(3, dim=1))], dim=1)
