"""Find a second person's answers in a table, and say how far two people agree."""

import re
from collections.abc import Collection, Sequence

from stopgrad.data.labels.typed import class_key
from stopgrad.data.usual_names import counted, names_prediction, some

LISTED = 20
"""Most disagreements that a message lists."""
OF_CLASSES = 0.8
"""Share of a column's cells that must name classes."""
_HEADING = re.compile(r"(?:labels?|second|other)[\W_]*(?:\d|b|labels?|answers?|opinion|reader)|label[\W_].+")
_ANY_ANSWER = {"true", "false", "none", "unknown", "other", "positive", "negative", "high", "medium"}
OR_MOVE = ", or move a second person's answers to a column label_2"
Answers = tuple[str, str, str]
"""An image, and the first and the second answer."""


def second_column(
    titles: Sequence[str], cells: Sequence[Sequence[str]], label: int, free: Collection[int]
) -> int | None:
    """Return the one of the ``free`` columns that has answers to the same question as the column ``label``.

    Its heading says so, or else the classes are words that no other question would have for an answer.

    >>> cells = [["ring", "fine"], ["Ring", "ring"], ["1", "2"]]
    >>> second_column(["label", "Anna", "label_number"], cells, 0, [1, 2])
    1
    """
    classes = set(map(class_key, set(cells[label]))) - {""}
    are_telling = any(len(name) > 3 and name[0].isalpha() and name not in _ANY_ANSWER for name in classes)
    has_predictions = "confidence" in map(str.casefold, titles)
    for at in free:
        title, filled = titles[at].casefold(), list(filter(None, cells[at]))
        is_named = bool(_HEADING.fullmatch(title))
        if filled and not names_prediction(title) and (is_named or (are_telling and not has_predictions)):
            fitting = sum(class_key(cell) in classes for cell in filled) / len(filled)
            if fitting >= OF_CLASSES or (is_named and fitting > 0):
                return at
    return None


def differ(first: str, second: str) -> bool:
    """Whether two answers are different classes, whatever their spelling."""
    return class_key(first) != class_key(second)


def about_agreement(answers: Sequence[Answers], noun: str = "image") -> str:
    """Count the images with two answers that agree, and list the others.

    >>> about_agreement([("a.png", "ring", "Ring"), ("b.png", "ring", "fine")])
    'the two answers agree for 1 of 2 images, and differ for b.png (ring, fine)'
    """
    disputed = [f"{image} ({first}, {second})" for image, first, second in answers if differ(first, second)]
    listed = f", and differ for {some(disputed, LISTED)}" if disputed else ""
    agreeing = len(answers) - len(disputed)
    return f"the two answers agree for {agreeing:,} of {counted(len(answers), noun)}{listed}"


def about_repeated_rows(answers: Sequence[Answers]) -> str:
    """Return what an error about the first contradicting row adds, if there are more rows to mend."""
    if len(answers) < 2:
        return ""
    return f"{OR_MOVE}; {about_agreement(answers)}"
