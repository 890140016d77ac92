"""Notice where a run's guesses hide what matters: a trimmed border, or an ignored flip or turn."""

from contextlib import suppress

import numpy as np

from stopgrad._utils.shell import quote
from stopgrad.adaptation.guesses import BORDERS, FEWEST, LabelledPart
from stopgrad.adaptation.readapt import given_to, wrong_guesses
from stopgrad.classifiers.labels import RANDOM
from stopgrad.config.adapt import AdaptSettings
from stopgrad.errors import UsageError
from stopgrad.jobs.classifying._classification import Classification
from stopgrad.jobs.fitting import Predictions
from stopgrad.jobs.images import EmbeddedImages

CONFUSED = 0.2
"""Share of the labels of two classes that are taken for each other before the guesses are tested."""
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


def note_wrong_guesses(result: Classification) -> None:
    """Test the guessed flips and turns on the two classes that are most often confused, if that is often.

    `classify` changes no encoder, so it names the command that does.
    """
    known, source, figures = result.known, result.embedded.source, result.predictions.figures
    if known is None or not source.own or not (confusions := figures.get("confusions")):
        return
    pair = sorted((confusions[0]["label"], confusions[0]["predicted"]))
    wrong = sum(one["images"] for one in confusions if sorted((one["label"], one["predicted"])) == pair)
    in_pair = np.isin(known.labels.index, [known.labels.classes.index(name) for name in pair])
    scored = in_pair & known.labels.labelled_as(RANDOM) if figures["scored_on"] == "random" else in_pair
    if wrong < max(FEWEST, CONFUSED * scored.sum()):
        return
    examples = LabelledPart(result.embedded.part, np.where(in_pair, known.labels.index, -1), known.groups)
    loaded, run = source.loaded, quote(str(source.run))
    dropped = frozenset[str]()
    with suppress(UsageError, KeyError):  # the summary names the guesses, and the encoder works without it
        dropped = wrong_guesses(loaded, [examples], given=BORDERS)
    if dropped:
        changes = " and ".join({"flip": "flips", "rotation": "turns"}[name] for name in sorted(dropped))
        command = "refit" if isinstance(loaded.settings, AdaptSettings) else "finetune"
        result.notes.append(
            f"the encoder ignores {changes}, but they tell '{pair[0]}' from '{pair[1]}'; for an encoder "
            f"that sees them, run: stopgrad {command} {run} --out NEW_RUN"
        )
