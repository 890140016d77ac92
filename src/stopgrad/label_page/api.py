"""The API of the page "Label". An image is named by its id, which is looked up and never used as a path."""

import hashlib
import io
import os
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from threading import Lock
from typing import Annotated, Any, Literal

import torch
from fastapi import APIRouter, Depends, Header, HTTPException, Query, Request, Response
from pydantic import BaseModel, Field
from starlette.concurrency import run_in_threadpool
from torch import Tensor

from stopgrad.classifiers.labels import RESERVED, Entry
from stopgrad.data.decoding.decode import UnreadableImage, read_image
from stopgrad.data.finding.data_names import folder_of
from stopgrad.data.thumbnails import pixels_at, thumbnail
from stopgrad.data.tiles._surroundings import surroundings
from stopgrad.embedding.single import cheap_vector_of, vector_of
from stopgrad.errors import UsageError
from stopgrad.jobs.classifying._own_tables import CLASSES
from stopgrad.jobs.duplicates.duplicates import groups_of
from stopgrad.jobs.labelling import offers
from stopgrad.jobs.labelling.commands import classify_command, out_for, warnings
from stopgrad.jobs.labelling.figures import assess
from stopgrad.jobs.labelling.improving import can_refit, improvement_of, refitted
from stopgrad.jobs.labelling.labelling import Labelling
from stopgrad.jobs.labelling.offers import likely_members, next_images
from stopgrad.jobs.searching import query_reading
from stopgrad.label_page.background import PAUSE, Background
from stopgrad.label_page.device_lock import DEVICE
from stopgrad.label_page.framed import framed
from stopgrad.labels.tracking.table import Conflict

GRID = 24
"""Number of images that are shown together."""
LARGEST = 2**28
"""Bytes of a picture to search by, at most."""


class Change(BaseModel):
    """A person's answer for an image, which had the label ``before`` when it was shown."""

    id: str
    label: str = Field(max_length=1000)
    asked: Literal["", "chosen", "random", "confirmed", "skipped"]
    before: str = ""


class Wanted(BaseModel):
    """A class, and the images that the user has said are not of it."""

    name: str
    refused: list[str] = []


class Reviewed(BaseModel):
    """The images that are labelled or else predicted as a class, but for those that are ``shown`` already."""

    name: str
    predicted: bool = False
    shown: list[str] = []
    first: str | None = None


class Renaming(BaseModel):
    """A class and its new name, which may be that of another class."""

    old: str
    new: str = Field(min_length=1, max_length=1000)


class LabelPage:
    """Answers the page's requests. The labels are in their file alone, so all tabs see the same."""

    def __init__(self, work: Labelling) -> None:
        self.background, self._slow = Background(work, CLASSES.absolute()), Lock()
        self._groups: tuple[list[str], list[dict[str, Any]]] | None = None
        self._threads = torch.get_num_threads()
        data = work.record.settings
        where = f"{folder_of(data) or data.name}\0{work.record.path.resolve()}"
        self._table = hashlib.sha256(os.fsencode(where)).hexdigest()

    @property
    def work(self) -> Labelling:
        """The present labelling. A request reads it once, since the next one may number the images anew."""
        return self.background.work

    def router(self) -> APIRouter:
        """Return the routes, each named as its method."""
        router = APIRouter(tags=["label"])
        for reading in (self.summary, self.progress, self.next, self.image, self.similar, self.duplicates):
            router.add_api_route(f"/{reading.__name__}", reading)
        changing = (self.labels, self.rename, self.lost, self.refit, self.improve, self.classify, self.retry)
        for posted in (*changing, self.grid, self.members, self.search):
            checks = [Depends(self._same_table)]
            router.add_api_route(f"/{posted.__name__}", posted, methods=["POST"], dependencies=checks)
        return router

    def summary(self) -> dict[str, Any]:
        """Return the accuracy, the classes, and the command that classifies all images."""
        work = self.work
        with self._one_thread():
            figures = assess(work)
        out = out_for(work, self.background.out).name
        return {
            **figures,
            "run": str(work.inputs.run),
            "file": str(work.record.path),
            "table": self._table,
            "images": len(work.record.ids) - len(work.pool.unreadable),
            "complete": work.is_complete,
            "bands": work.record.images.part.channels,
            "tiled": bool(work.record.settings.tile),
            "adapted": can_refit(work),
            "improvement": (steps := improvement_of(work)) and steps.says,
            "warnings": warnings(work),
            "lost": len(work.record.disputed()),
            "out": out,
            "command": classify_command(work, CLASSES.with_name(out)),
        }

    def progress(self) -> dict[str, Any]:
        """Return what is computed in the background, why it has failed, and the result of `classify`."""
        return self.background.state()

    def classify(self) -> None:
        """Write the table of classes in the background."""
        self.background.classify()

    def improve(self) -> None:
        """Improve the encoder in the background, as the summary's ``improvement`` says, and then use it."""
        self.background.improve()

    def retry(self) -> None:
        """Repeat what has failed in the background."""
        self.background.retry()

    def next(self, only_random: bool = False) -> list[dict[str, str | None]]:
        """Return a few images to label. Random ones have no suggestion."""
        work = self.work
        with self._one_thread():
            offers = next_images(work, only_random)
        return [
            {"id": work.record.ids[row], "asked": asked, "suggestion": suggestion}
            for row, asked, suggestion in offers
        ]

    def grid(self, wanted: Wanted) -> list[str]:
        """Return images that seem to be of one class. Nothing is saved."""
        work = self.work
        with self._one_thread():
            rows = likely_members(work, wanted.name, [_row(work, name) for name in wanted.refused], GRID)
        return [work.record.ids[row] for row in rows]

    def members(self, wanted: Reviewed) -> dict[str, Any]:
        """Return the next images of a class, the likeliest errors first. Nothing is saved."""
        work, shown = self.work, set(wanted.shown)
        with self._one_thread():
            members = offers.members(work, wanted.name, wanted.predicted)
        ids = work.record.ids
        rest = [member for member in members if ids[member.row] not in shown]
        rest.sort(key=lambda member: ids[member.row] != wanted.first)
        images = [
            {"id": ids[row], "label": label, "asked": asked, "instead": instead}
            for row, label, asked, instead in rest[: 2 * GRID]
        ]
        return {"total": len(members), "images": images, "more": len(rest) > len(images)}

    def labels(self, changes: list[Change]) -> list[dict[str, Any]]:
        """Save answers, all or none. The reply comes once they are on the disk."""
        work = self.work
        rows = {_row(work, change.id): change for change in changes}
        entries = {row: Entry(change.label, change.asked) for row, change in rows.items()}
        before = work.record.read().labels.entries()
        try:
            saved = work.record.save(entries, {row: change.before for row, change in rows.items()})
        except Conflict as error:
            raise HTTPException(409, str(error)) from error
        return _written(work, saved, before)

    def rename(self, renaming: Renaming) -> list[dict[str, Any]]:
        """Rename a class, or merge it into another. The reply is that of `labels`."""
        work = self.work
        before = work.record.read().labels.entries()
        work.record.rename(renaming.old, renaming.new)
        now = work.record.read().labels.entries()
        return _written(work, {row: now[row] for row in before if before[row].label == renaming.old}, before)

    def lost(self, restore: bool) -> None:
        """Write confirmed labels that the file has lost into it again, or forget them."""
        if restore:
            entries = self.work.record.read().labels.entries()
            self.work.record.save(
                self.work.record.disputed(), {row: one.label for row, one in entries.items()}
            )
        else:
            self.work.record.keep_edits(self.work.record.disputed())

    def image(
        self, id: str, side: Annotated[int, Query(ge=16, le=4096)] = 192, band: int = 0,
        stretch: bool = False, around: bool = False,
    ) -> Response:  # fmt: skip
        """Return an image as the run reads it, as PNG: all its bands, or one, counted from 1.

        With ``around``, a tile is shown in a frame, within its surroundings.
        """
        work = self.work
        part, row = work.record.images.part, _row(work, id)
        with _reading(id), self._one_thread():
            scene = surroundings(part, row) if around else None
            pixels, box = scene or (pixels_at(part, row, side), None)
            if not 0 <= band <= len(pixels):
                raise UsageError(f"band: the images have {len(pixels)}")
            shown = pixels[band - 1 : band] if band else pixels
            png = (
                thumbnail(shown, side, stretch=stretch) if box is None else framed(shown, box, side, stretch)
            )
        return Response(png, media_type="image/png")

    def similar(self, id: str) -> list[dict[str, Any]]:
        """Return the images that are most similar to one of them, among those that have a vector."""
        work = self.work
        pool, row = work.pool, _row(work, id)
        if row in pool.rows:
            place = pool.rows.searchsorted(row)
            queries = [pool.vectors[place]]
            if pool.cheap is not None and pool.cheap.known[place]:
                queries.append(pool.cheap.vectors[place])
            return _matches(work, queries)
        with _reading(id):
            pixels = torch.from_numpy(work.record.images.part.decode(row))
        return _matches(work, _queries(work, pixels))

    async def search(self, request: Request) -> list[dict[str, Any]]:
        """Return the images that are most similar to the file in the request's body."""
        file = io.BytesIO()
        async for piece in request.stream():
            file.write(piece)
            if file.tell() > LARGEST:
                raise HTTPException(413, f"The picture is larger than {LARGEST >> 20} MB.")
        return await run_in_threadpool(self._search, file)

    def duplicates(self, request: Request) -> list[dict[str, Any]]:
        """Return the groups of copies. The reply comes once all images have a vector."""
        while not (work := self.work).is_complete:
            if request.app.state.ending() or not self.background.state()["busy"]:
                raise UsageError("Not all images have been embedded.")
            time.sleep(PAUSE)
        with self._slow:
            collection = work.collection(work.pool)
            if self._groups is None or self._groups[0] != collection.ids:
                self._groups = collection.ids, groups_of(collection, workers=0)  # a server must not fork
            return self._groups[1]

    def refit(self) -> None:
        """Solve the head again with the labels, in a new run, and use that from now on."""
        with self._slow, DEVICE.for_request():
            self.background.work = refitted(self.work)

    def _search(self, file: io.BytesIO) -> list[dict[str, Any]]:
        work = self.work
        with _reading("The picture cannot be read"):
            reading = query_reading(work.source, file)
            file.seek(0)
            pixels = torch.from_numpy(read_image(file, reading))
        return _matches(work, _queries(work, pixels))

    @contextmanager
    def _one_thread(self) -> Iterator[None]:
        """Compute without helper threads, which would wait for the busy cores after each small operation."""
        torch.set_num_threads(1)
        try:
            yield
        finally:
            torch.set_num_threads(self._threads)

    def _same_table(self, x_table: Annotated[str, Header()] = "") -> None:
        """Refuse a tab that was opened for an earlier server, with other images or another file."""
        if x_table != self._table:
            raise HTTPException(403, "Not saved: this page was opened for other labels. Reload it.")


def _row(work: Labelling, name: str) -> int:
    if name not in work.record.row_of:
        raise HTTPException(404, "There is no image of this name.")
    return work.record.row_of[name]


def _written(
    work: Labelling, saved: Mapping[int, Entry], before: Mapping[int, Entry]
) -> list[dict[str, Any]]:
    """Describe saved labels. To save what each ``was`` takes it back."""
    lots = work.record.read().lots
    return [
        {
            "id": work.record.ids[row],
            "label": entry.label,
            "random": bool(lots[row] < RESERVED),
            "was": before.get(row, Entry())._asdict(),
        }
        for row, entry in saved.items()
    ]


def _queries(work: Labelling, pixels: Tensor) -> list[Tensor]:
    """Return a picture's vectors of each kind that the pool has, so that its copies always come first."""
    loaded, cheap = work.source.loaded, work.supply.cheap
    with DEVICE.for_request():
        full = vector_of(loaded, pixels)
        return [full] if cheap is None else [full, cheap_vector_of(loaded, cheap.head, pixels)]


def _matches(work: Labelling, queries: list[Tensor]) -> list[dict[str, Any]]:
    pool, best = work.pool, dict[int, float]()
    for query in queries:
        for at, cosine in pool.space.index.search(query, GRID):
            best[at] = max(cosine, best.get(at, -1.0))
    found = sorted(best.items(), key=lambda match: -match[1])[:GRID]
    return [{"id": work.record.ids[pool.rows[at]], "similarity": round(cosine, 4)} for at, cosine in found]


@contextmanager
def _reading(what: str) -> Iterator[None]:
    try:
        yield
    except UnreadableImage as error:
        raise UsageError(f"{what}: {error}") from error
