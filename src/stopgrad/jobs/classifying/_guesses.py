"""Notice that two classes are confused because the encoder ignores what tells them apart.

`classify` changes no encoder, so it names the command that does.
"""

from contextlib import suppress

import numpy as np

from stopgrad._utils.shell import quote
from stopgrad.adaptation.guesses import BORDERS, FEWEST, LabelledPart
from stopgrad.adaptation.readapt import wrong_guesses
from stopgrad.classifiers.labels import RANDOM
from stopgrad.config.adapt import AdaptSettings
from stopgrad.errors import UsageError
from stopgrad.jobs.classifying._classification import Classification

CONFUSED = 0.2
"""Share of the labels of two classes that are taken for each other before the guesses are tested."""


def note_wrong_guesses(result: Classification) -> None:
    """Test the guessed flips and turns on the two classes that are most often confused, if that is often."""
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
