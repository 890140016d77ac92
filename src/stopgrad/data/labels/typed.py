"""What people type in place of a class: their doubt, or the class in another spelling."""

import re
import unicodedata
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from functools import lru_cache

DOUBTS = frozenset({
    "unsure", "notsure", "dontknow", "donotknow", "idontknow", "idk", "dunno", "noidea", "canttell",
    "cannottell", "cantsay", "cannotsay", "notcertain", "unsicher", "weissnicht",
    "passûr", "passur", "jenesaispas", "noestoyseguro",
})  # fmt: skip
"""Answers that are no class, without case, spaces and punctuation."""
LIKELY_DOUBTS = frozenset({
    "uncertain", "unclear", "ambiguous", "undecided", "doubt", "doubtful", "maybe", "tbd", "todo", "unklar",
    "incertain", "notclear", "skip", "skipped",
})  # fmt: skip
"""Those that some studies have as a class."""
FEWEST_LETTERS, FEWEST_LABELS = 5, 3
"""A slip is only sought in words of this length, and for classes with so many labels."""
_HEDGED = re.compile(
    r"(?:maybe|probably|possibly|perhaps|unsure|not sure)\b\W*(.+)|(.+?)\W+(?:maybe|unsure|not sure)\W*"
)
_QUESTIONED = re.compile(r"[?¿]+\s*(.*)|(.*?)\s*\(?\?+\)?")
_EITHER = re.compile(r"\s*[/\\]\s*| or ")
_NUMBER = re.compile(r"[-+−]?[\d.]+,[\d.]+(?:e[-+]?\d+)?")
_LISTED = re.compile(r"\s*[/\\,;|]\s*| or ")


@lru_cache(maxsize=4096)
def class_key(name: str) -> str:
    """Return what all spellings of a class share. Signs, and the case of a single letter, tell classes apart.

    >>> class_key("No_Tumor."), class_key("CD4-"), class_key("A"), class_key("01")
    ('no tumor', 'cd4-', 'A', '1')
    """
    key = "".join(one for one in unicodedata.normalize("NFKC", name) if unicodedata.category(one) != "Cf")
    key = re.sub(r"""^["'“‘](.+)["'”’]$""", r"\1", " ".join(key.split()))
    key = re.sub(r"(?<=[^\W\d_])[ _-]+(?=[^\W\d_])", " ", key.rstrip(" .,;:!。") or key)
    if key.isdecimal():  # a spreadsheet saves 01 as 1
        return key.lstrip("0") or "0"
    return key.casefold() if len(key) > 1 else key


def is_doubt(cell: str, classes: Collection[str], literal: bool = False, lists: bool = False) -> bool:
    """Whether a cell says that the person could not tell the class.

    Args:
        cell: what was typed.
        classes: the `class_key` of each class.
        literal: whether whatever could be the name of a class is one.
        lists: whether a comma separates several labels that all hold.

    >>> [is_doubt(cell, {"ring", "troph"}) for cell in ("Not sure.", "ring?", "ring/troph", "ring/other")]
    [True, True, True, False]
    """
    key = class_key(cell)
    word = re.sub(r"[\W_]", "", key)
    if questioned := _QUESTIONED.fullmatch(key):
        rest = class_key(questioned[1] or questioned[2] or "")
        return not literal or not word or word in DOUBTS or rest in classes
    if word in DOUBTS or literal:
        return word in DOUBTS
    if hedged := _HEDGED.fullmatch(key):
        rest = class_key(hedged[1] or hedged[2])
        return rest in classes or rest.upper() in classes  # a single letter keeps its case
    parts = set(map(class_key, (_EITHER if lists else _LISTED).split(key)))
    is_choice = len(parts) > 1 and all(part in classes for part in parts)
    return word in LIKELY_DOUBTS or (is_choice and not _NUMBER.fullmatch(key))


def usual_spellings(counts: Mapping[str, int], defined: Collection[str]) -> dict[str, str]:
    """Return the class of each stray spelling: a ``defined`` one, or else the plainest and commonest.

    >>> usual_spellings({"coarse.": 2, "coarse": 1, "fine": 1}, ())
    {'coarse.': 'coarse'}
    """

    def preference(name: str) -> tuple[bool, bool, int, str]:
        is_plain = re.sub("[_-]", " ", name.casefold()) == re.sub("[_-]", " ", class_key(name).casefold())
        return name in defined, is_plain, counts[name], name

    usual = {class_key(name): name for name in sorted(counts, key=preference)}
    return {
        name: usual[class_key(name)]
        for name in counts
        if name != usual[class_key(name)] and name not in defined
    }


def slips(counts: Counter[str], defined: Collection[str]) -> dict[str, str]:
    """Return the labels that occur once and differ from a common class in one letter, each with that class.

    The first letter does not count, since it tells "typical" from "atypical".

    >>> slips(Counter(coarse=5, corase=1, typical=5, atypical=1), ())
    {'corase': 'coarse'}
    """
    near = defaultdict[str, list[str]](list)
    for name, count in counts.items():
        for shorter in _without_a_letter(name) if count >= FEWEST_LABELS else ():
            near[shorter].append(name)
    singles = [name for name, count in counts.items() if count == 1 and name not in defined] if near else []
    return {
        name: meant
        for name in singles
        for shorter in _without_a_letter(name)
        for meant in near.get(shorter, ())
        if _is_slip(class_key(name), class_key(meant))
    }


def _without_a_letter(name: str) -> Iterator[str]:
    yield (key := class_key(re.sub("(?<=[a-z])(?=[A-Z])", " ", name)))  # the B of LuminalB is a word
    for word in re.finditer(rf"[a-zß-ÿ]{{{FEWEST_LETTERS},}}", key):
        yield from (key[:at] + key[at + 1 :] for at in range(word.start() + 1, word.end()))


def _stem(key: str) -> str:
    """Return what sister classes share, such as typeii and typeiii, or microcyte and macrocyte."""
    return re.sub("(?:i{1,3}|iv|vi{0,3})$", "#", key.replace("macro", "micro"))


def _is_slip(typed: str, meant: str) -> bool:
    """Of two names that are equal without a letter: whether one is missing, added, wrong or swapped."""
    if _stem(typed) == _stem(meant):
        return False
    differing = [at for at, pair in enumerate(zip(typed, meant, strict=False)) if pair[0] != pair[1]]
    is_swap = len(differing) == 2 and all(typed[a] == meant[b] for a, b in (differing, differing[::-1]))
    return len(typed) != len(meant) or len(differing) == 1 or is_swap
