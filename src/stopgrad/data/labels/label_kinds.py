"""Recognise labels that are no classes: measurements, names of single images, and several in one cell."""

import math
import re
from collections import Counter
from collections.abc import Collection
from itertools import pairwise

from stopgrad.data.usual_names import some, words
from stopgrad.errors import UsageError

MOST_GRADES = 10
"""So few different numbers that repeat are classes, such as the grades 0, 0.5 and 1."""
FEW_SINGLES, MOST_SINGLES = 20, 50
"""So many labels may all differ, as a first example of each class: in any folder, and in a large one."""
_NUMBER = re.compile(
    r"[$€£]? ?(?P<number>[-+−]?[.,]?\d(?:[\d.,]|[ '’](?=\d{3}))*(?:[eE][-+]?\d+)?) ?"
    r"(?P<unit>[%$€£]|°?[^\W\d_]{0,6}(?:/\w{1,3})?)"
)
_OF_CLASSES = {
    "label",
    "labels",
    "class",
    "classes",
    "classname",
    "classlabel",
    "labelname",
    "choice",
    "species",
    "breed",
}
_OF_CODES = {"id", "code", "category", "diagnosis", "dx", "icd", "classid", "labelid", "categoryid"}
_OF_MEASUREMENTS = {
    "age", "boneage", "count", "counts", "score", "size", "area", "length", "width", "height", "depth",
    "weight", "mass", "volume", "price", "yield", "value", "angle", "percent", "days", "months", "years",
}  # fmt: skip
_LIST = re.compile(r"""(?:\{["']choices["']: ?)?\[(.*)\]\}?""")


def check_repeats(labels: Collection[str], images: int) -> None:
    """Raise `UsageError` if nearly all labels differ, and they are many, or are those of most ``images``."""
    singles = [label for label, count in Counter(labels).items() if count == 1]
    if len(singles) > max(0.8 * len(labels), min(MOST_SINGLES, max(FEW_SINGLES, images // 2))):
        raise UsageError(
            f"{len(singles):,} of {len(labels):,} labels occur only once ({some(singles)}), so they name "
            "images and not classes; choose another column with --set data.label=COLUMN, or for subfolders "
            "add --set data.layout=flat; if they are classes, add --set data.label_kind=classes"
        )


def are_many_numbers(cells: Collection[str]) -> bool:
    """Whether labels are more different numbers than a scale of grades has."""
    distinct = set(cells)
    return len(distinct) > MOST_GRADES and all(map(_NUMBER.fullmatch, distinct))


def names_measurement(title: str) -> bool:
    """Whether a heading is that of a measurement, such as an age."""
    return not _OF_MEASUREMENTS.isdisjoint(words(title))


def are_measurements(cells: Collection[str], title: str) -> bool:
    """Whether the labels in a column are measurements. Whole numbers may also be the numbers of classes.

    >>> ages = [str(age) for age in range(20, 80)]
    >>> are_measurements(ages, "age"), are_measurements(ages, "class"), are_measurements(["1.5", "2"], "y")
    (True, False, True)
    """
    matches, said = [match for cell in cells if (match := _NUMBER.fullmatch(cell))], set(words(title))
    numbers = {match["number"] for match in matches}
    if len(matches) < 0.8 * len(cells) or len(numbers) < 2 or said & _OF_CODES:
        return False
    if len(numbers) <= MOST_GRADES and 2 * len(numbers) <= len(matches):
        return False
    if not all(number.lstrip("-+").isdecimal() for number in numbers):
        return any(parsed_numbers(numbers, point) for point in ".,")
    if said & _OF_CLASSES or len({match["unit"] for match in matches}) > 1:
        return False
    whole = sorted(map(float, numbers))
    counted_through = whole[0] in (0, 1) and whole[-1] <= 1.1 * len(whole)
    return names_measurement(title) or (len(whole) > MOST_GRADES and not counted_through)


def measured(cells: Collection[str]) -> dict[str, float]:
    """Return the number in each cell; `UsageError` for other text, mixed units or an ambiguous comma.

    >>> measured(["1.200,5 g", "3 g"])
    {'1.200,5 g': 1200.5, '3 g': 3.0}
    """
    advice = "write plain numbers such as 1234.5, or add --set data.label_kind=classes"
    matches = {cell: match for cell in cells if (match := _NUMBER.fullmatch(cell))}
    if others := sorted(set(cells) - matches.keys()):
        raise UsageError(f"the labels are measurements, except {some(others)}; {advice}")
    if len(units := {match["unit"] for match in matches.values()} - {""}) > 1:
        raise UsageError(f"the measurements have several units ({some(sorted(units))}); {advice}")
    numbers = {match["number"] for match in matches.values()}
    by_point, by_comma = parsed_numbers(numbers, "."), parsed_numbers(numbers, ",")
    commas = sorted(number for number in numbers if "," in number)
    if not (values := by_point or by_comma) or (by_point and by_comma and commas):
        raise UsageError(f"the measurement {min(commas or numbers)} is ambiguous; {advice}")
    return {cell: values[match["number"]] for cell, match in matches.items()}


def reach_minus_one(values: Collection[float]) -> bool:
    """Whether -1 is as near to measurements as they are to each other. If not, it marks a missing one."""
    ordered = sorted(values)
    widest_gap = max((high - low for low, high in pairwise(ordered)), default=0)
    return ordered[0] < 0 or ordered[0] + 1 <= widest_gap


def parsed_numbers(numbers: Collection[str], point: str) -> dict[str, float]:
    """Return the values of numbers with this decimal point; none at all if one of them has another form."""
    thousands = "[, '’]" if point == "." else "[. '’]"
    form = re.compile(rf"[-+−]?(\d*|[1-9]\d?\d?({thousands}\d{{3}})+)([{point}]\d*)?([eE][-+]?\d+)?")
    if not all(map(form.fullmatch, numbers)):
        return {}
    values = {one: float(re.sub(thousands, "", one).replace(point, ".").replace("−", "-")) for one in numbers}
    return values if all(map(math.isfinite, values.values())) else {}


def labels_in(cells: Collection[str]) -> dict[str, list[str]]:
    """Return the sorted labels of each cell that is a list. The name of one class may have separators too.

    >>> labels_in(["water|road", "road"]), labels_in(["tench, Tinca tinca", "big dog", "dog"])
    ({'water|road': ['road', 'water']}, {})
    """
    distinct = set(cells)
    lists = {cell: _items(match[1]) for cell in distinct if (match := _LIST.fullmatch(cell))}
    if len(lists) < len(distinct):  # among plain labels, words in brackets are a remark, such as [not sure]
        lists = {cell: own for cell, own in lists.items() if not cell[1:-1].replace(" ", "").isalpha()}
    # numbers in brackets with nothing but pairs are intervals, such as [0, 10]
    if any(len(own) != 2 or not all(map(_NUMBER.fullmatch, own)) for own in lists.values()):
        return lists
    decimals = all(re.fullmatch(r"-?\d+(,\d*5)?", cell) for cell in distinct)  # grades such as 1,5
    for separator in "" if decimals else "|;, ":
        parts = {cell: [one.strip() for one in cell.split(separator) if one.strip()] for cell in distinct}
        if _are_combinations(parts.values(), in_names=separator in ", "):
            return {cell: sorted(set(own)) for cell, own in parts.items() if separator in cell}
    return {}


def _items(text: str) -> list[str]:
    quoted = [item for _, item in re.findall(r"""(["'])(.*?)\1""", text)]
    return sorted(quoted or text.replace(",", " ").split())


def _are_combinations(cells: Collection[list[str]], in_names: bool) -> bool:
    """Whether the parts of cells are labels. It takes more evidence if their separator is usual in names."""
    several = [parts for parts in cells if len(parts) > 1]
    alone = {parts[0] for parts in cells if len(parts) == 1}
    if not several:
        return False
    if not in_names:
        # in a hierarchy such as animal|dog, a part always follows the same other one
        before = {pair for parts in cells for pair in zip(["", *parts], parts, strict=False)}
        return len(before) > len({part for _, part in before}) or any(one[0] in alone for one in several)
    orders = Counter(frozenset(parts) for parts in several)
    composed = sum(alone.issuperset(parts) or orders[frozenset(parts)] > 1 for parts in several)
    labels = {part for parts in cells for part in parts}
    varied = len(cells) > 2 * len(labels) and len(set(map(len, cells))) > 2
    return 2 * composed > len(several) or varied
