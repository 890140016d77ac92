"""The API of the page "Label". An image is named by its id, which is looked up and never used as a path."""

import hashlib
import io
import os
from threading import Lock
from typing import Annotated, Any, Literal

import torch
from fastapi import APIRouter, Depends, Header, HTTPException, Query, Request, Response
from pydantic import BaseModel, Field
from starlette.concurrency import run_in_threadpool

from stopgrad.answers import choice
from stopgrad.answers.labels import RESERVED, Entry
from stopgrad.collection.labelling import Labelling
from stopgrad.collection.similar import groups_of, matches, vector_of
from stopgrad.data.sources.decoding.decode import UnreadableImage, read_image
from stopgrad.data.sources.finding.data_names import folder_of
from stopgrad.data.thumbnails import pixels_at, thumbnail
from stopgrad.errors import UsageError
from stopgrad.record.table import Conflict
from stopgrad.shell import quote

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


class LabelPage:
    """Answers the page's requests. The labels are in their file alone, so all tabs see the same."""

    def __init__(self, work: Labelling) -> None:
        self.work, self._slow = work, Lock()
        self._groups: list[dict[str, Any]] | None = None
        data = work.collection.source.settings
        where = f"{folder_of(data) or data.name}\0{work.record.path.resolve()}"
        self._table = hashlib.sha256(os.fsencode(where)).hexdigest()

    def router(self) -> APIRouter:
        """Return the routes, each named as its method."""
        router = APIRouter(tags=["label"])
        for reading in (self.summary, self.next, self.image, self.similar, self.duplicates):
            router.add_api_route(f"/{reading.__name__}", reading)
        for posted in (self.labels, self.grid, self.lost, self.search, self.refit):
            checks = [Depends(self._same_table)]
            router.add_api_route(f"/{posted.__name__}", posted, methods=["POST"], dependencies=checks)
        return router

    def summary(self) -> dict[str, Any]:
        """Return the accuracy, the classes, and the command that classifies all images."""
        work = self.work
        source, labels = work.collection.source, work.labels()
        words = ["stopgrad", "classify", source.run]
        if source.settings.name != source.loaded.settings.data.name:
            words += ["--data", source.settings.name]
        if work.record.path.exists() or not labels.classes:
            words += ["--labels", work.record.path]
        return {
            **work.assess(labels),
            "run": str(source.run),
            "file": str(work.record.path),
            "table": self._table,
            "images": len(labels.index),
            "labelled": int(labels.known.sum()),
            "bands": work.collection.part.channels,
            "adapted": work.can_refit,
            "lost": len(work.record.lost()),
            "notes": work.notes(labels),
            "command": " ".join(quote(str(word)) for word in (*words, "--out", "classes.csv")),
        }

    def next(self, only_random: bool = False) -> list[dict[str, str | None]]:
        """Return a few images to label. Random ones have no suggestion."""
        work = self.work
        offers = choice.next_round(work.collection.space, work.labels(), work.lots, only_random)
        return [
            {"id": work.collection.ids[row], "asked": asked, "suggestion": suggestion}
            for row, asked, suggestion in offers
        ]

    def grid(self, wanted: Wanted) -> list[str]:
        """Return images that seem to be of one class. Nothing is saved."""
        work, refused = self.work, [self._row(name) for name in wanted.refused]
        rows = choice.of_class(work.collection.space, work.labels(), work.lots, wanted.name, refused, GRID)
        return [work.collection.ids[row] for row in rows]

    def labels(self, changes: list[Change]) -> list[dict[str, Any]]:
        """Save answers, all or none. The reply comes once they are on the disk."""
        work, rows = self.work, {self._row(change.id): change for change in changes}
        entries = {row: Entry(change.label, change.asked) for row, change in rows.items()}
        try:
            saved = work.save(entries, {row: change.before for row, change in rows.items()})
        except Conflict as error:
            raise HTTPException(409, str(error)) from error
        return [
            {"id": rows[row].id, "label": entry.label, "random": bool(work.lots[row] < RESERVED)}
            for row, entry in saved.items()
        ]

    def lost(self, restore: bool) -> None:
        """Write confirmed labels that the file has lost into it again, or forget them."""
        if restore:
            self.work.record.restore_lost()
        else:
            self.work.record.forget_lost()

    def image(
        self, id: str, side: Annotated[int, Query(ge=16, le=4096)] = 192, band: int = 0, stretch: bool = False
    ) -> Response:
        """Return an image as the run reads it, as PNG: all its bands, or one, counted from 1."""
        try:
            pixels = pixels_at(self.work.collection.part, self._row(id), side)
        except UnreadableImage as error:
            raise UsageError(f"{id}: {error}") from error
        if not 0 <= band <= len(pixels):
            raise UsageError(f"band: the images have {len(pixels)}")
        shown = pixels[band - 1 : band] if band else pixels
        return Response(thumbnail(shown, side, stretch=stretch), media_type="image/png")

    def similar(self, id: str) -> list[dict[str, Any]]:
        """Return the images that are most similar to one of them."""
        collection = self.work.collection
        return matches(collection, collection.space.index, collection.vectors[self._row(id)], GRID)

    async def search(self, request: Request) -> list[dict[str, Any]]:
        """Return the images that are most similar to the file in the request's body."""
        file = io.BytesIO()
        async for piece in request.stream():
            file.write(piece)
            if file.tell() > LARGEST:
                raise HTTPException(413, f"The picture is larger than {LARGEST >> 20} MB.")
        file.seek(0)
        return await run_in_threadpool(self._search, file)

    def duplicates(self) -> list[dict[str, Any]]:
        """Return the groups of copies."""
        with self._slow:
            if self._groups is None:
                self._groups = groups_of(self.work.collection, workers=0)  # a server must not fork
            return self._groups

    def refit(self) -> None:
        """Solve the head again with the labels, in a new run, and use that from now on."""
        with self._slow:
            self.work = self.work.refitted()

    def _search(self, file: io.BytesIO) -> list[dict[str, Any]]:
        collection = self.work.collection
        try:
            pixels = torch.from_numpy(read_image(file, collection.source.loaded.reading))
        except UnreadableImage as error:
            raise UsageError(f"The picture cannot be read: {error}") from error
        return matches(collection, collection.space.index, vector_of(collection.source.loaded, pixels), GRID)

    def _row(self, name: str) -> int:
        if name not in self.work.collection.row_of:
            raise HTTPException(404, "There is no image of this name.")
        return self.work.collection.row_of[name]

    def _same_table(self, x_table: Annotated[str, Header()] = "") -> None:
        """Refuse a tab that was opened for an earlier server, with other images or another file."""
        if x_table != self._table:
            raise HTTPException(403, "Not saved: this page was opened for other labels. Reload it.")
