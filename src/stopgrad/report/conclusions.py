"""The tables on found images and on conditions, which the terminal and the report both show."""

from stopgrad._utils.files import JsonObject


def found_table(found: JsonObject) -> list[list[str]]:
    """Return the headings, and a row for each class or sum of classes."""
    rows = ([name, one["text"], f"{one['missing']:,}"] for name, one in found.items())
    return [["class or sum", "found, at least", "missing, at most"], *rows]


def difference_table(way: str, comparison: JsonObject) -> list[list[str]]:
    """Return the headings, and a row for each class in each condition but the reference."""
    keys = ("name", "condition", "mean", "of_reference", "text")
    head = ["share of", way, "mean", f"mean in {comparison['reference']}", "difference, in points"]
    return [head, *([one[key] for key in keys] for one in comparison["differences"])]


def unit_of(comparison: JsonObject) -> str:
    """Return the words that say what a sample is, if that is known."""
    return f", with each {noun_of(comparison['unit'])} as one sample" if comparison["unit"] else ""


def noun_of(way: str) -> str:
    """Return what a sample is called in a sentence, for a way to divide the images.

    >>> noun_of("well"), noun_of("level1")
    ('well', 'folder of level 1')
    """
    kind = way.rstrip("0123456789")
    return way if kind == way else f"{kind.replace('level', 'folder')} of level {way.removeprefix(kind)}"
