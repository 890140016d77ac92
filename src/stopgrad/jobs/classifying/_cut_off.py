"""Take the confidence from images of which the encoder has not seen all content."""

from stopgrad.adaptation.readapt import given_to
from stopgrad.jobs.fitting import Predictions
from stopgrad.jobs.images import EmbeddedImages

CUT_OFF = "cut off"
"""A value of the column ``flag``."""


def flag_cut_off(embedded: EmbeddedImages, predictions: Predictions) -> None:
    """Give such images the confidence of guessing, unless they have a label or the user chose the border."""
    names, loaded = embedded.counts["content_in_border"], embedded.source.loaded
    if names and any(loaded.embedder.resize.trim) and "trim" in given_to(loaded):
        names = []
    columns, classes = predictions.columns, predictions.model.classes
    rows = [row for row in (embedded.row_of[name] for name in names) if columns["label"][row] is None]
    for row in rows:
        columns["flag"][row] = CUT_OFF
        if classes:
            columns["confidence"][row] = round(1 / len(classes), 4)
        else:
            columns["low"][row] = columns["high"][row] = None
    predictions.figures["cut_off"] = len(rows)
