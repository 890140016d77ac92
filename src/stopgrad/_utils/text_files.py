"""Turn the bytes of a user's file into text."""

import re

from stopgrad._utils.extras import require
from stopgrad.errors import UsageError

CODE_PAGE = "cp1252"
"""What Excel's plain CSV has on a Western Windows. A few names are too little to tell code pages apart: given
a free choice, the detector takes "forêt" or "5 µm" for another alphabet."""
_UNICODE = ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be")
_NOT_WESTERN = re.compile(
    r"[^\0-\x7f\xa0¡¿ª«»‹›º°±²³´µ·¼½¾©®™§£€‰…•–—‘’‚“”„ŒœÀ-ÿ]|[ðþýÐÞÝ]"
    r"|[^\0-\x7f\xa0]{3}|\b[À-ÿ]{2}\b|[a-zA-ZÀ-ÿ][¡¿³¼¾£©®§‚„][a-zÀ-ÿ]|[ÂÃ][\xa0-\xbf]"
)
"""What the bytes of other alphabets give in the `CODE_PAGE`, and Western words do not: a rare character,
several beyond ASCII in a row, a sign within a word, or a letter of UTF-8."""


def decode(content: bytes) -> tuple[str, str]:
    """Return the text of Unicode or of the `CODE_PAGE`, and the name of its encoding.

    Raises:
        UsageError: if it is neither.
    """
    found = require("chardet").detect(
        content,
        max_bytes=len(content) + 1,
        include_encodings=("ascii", *_UNICODE, CODE_PAGE),
        compat_names=False,
    )
    encoding = found["encoding"] or "utf-8"
    try:
        text = content.decode(encoding)
    except UnicodeDecodeError:
        raise UsageError("not text in a known encoding; save it as UTF-8 (in Excel: CSV UTF-8)") from None
    if encoding == CODE_PAGE and (odd := _NOT_WESTERN.search(text)):
        raise UsageError(
            f"line {len(text[: odd.end()].splitlines())}: neither UTF-8 nor Western European text, and the "
            "file does not say which letters it means; save it as UTF-8 (in Excel: CSV UTF-8)"
        )
    return text, encoding


def encode(text: str, encoding: str) -> bytes:
    """Return the new content of a file that had an ``encoding``: UTF-8, unless it can keep the `CODE_PAGE`.

    Some words of other alphabets pass for Western ones. With their old bytes, their author still reads them.
    """
    if encoding == CODE_PAGE and not _NOT_WESTERN.search(bare := text.removeprefix("\ufeff")):
        return bare.encode(CODE_PAGE)
    return text.encode(errors="backslashreplace")
