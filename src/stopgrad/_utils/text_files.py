"""Turn the bytes of a user's file into text."""

from stopgrad._utils.extras import require
from stopgrad.errors import UsageError

CODE_PAGE = "cp1252"
"""What Excel's plain CSV has on a Western Windows. A few names are too little to tell code pages apart: given
a free choice, the detector takes "forêt" or "5 µm" for another alphabet."""
_UNICODE = ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be")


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
        return content.decode(encoding), encoding
    except UnicodeDecodeError:
        raise UsageError("not text in a known encoding; save it as UTF-8 (in Excel: CSV UTF-8)") from None
