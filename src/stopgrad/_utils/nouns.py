"""Call the images in our sentences what they are, such as objects."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

_IMAGE = r"(?<![^\s>(])([Ii])mage(?=(?:s|'s|&#x27;s)?(?:[,.:;)]?(?:[\s<]|$)))"


def worded(text: str, noun: str, kept: Iterable[str] = ()) -> str:
    """Return a text with ``noun`` for the word "image". The user's own words are ``kept``.

    >>> worded("Images of blank image: 3 images in images.csv", "object", ["blank image"])
    'Objects of blank image: 3 objects in images.csv'
    """
    own = sorted({one for one in kept if re.search(_IMAGE, one)}, key=len, reverse=True)
    pattern = "|".join([*map(re.escape, own), _IMAGE])
    return re.sub(pattern, lambda found: {"i": noun, "I": noun.capitalize()}.get(found[1], found[0]), text)


def names_in(result: Mapping[str, Any]) -> Iterator[str]:
    """Yield what the user has named in a result of `classify`: classes, sums, samples and conditions."""
    yield from (one["name"] for one in result["classes"] or ())
    yield from (*result["sums"], result["question"] or "")
    for way, samples in result["counts"].items():
        yield from (way, *samples)
