"""Turn the bytes of a user's file into text. chardet names the encoding."""

from collections.abc import Sequence

from stopgrad.errors import UsageError

UNICODE = ("ascii", "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32")
WESTERN = "cp1252"
"""The only code page that is read. Excel's plain CSV has it in Western Europe and the Americas."""
OTHERS = (
    "mac-roman", "cp850", "cp1250", "cp1251", "cp1253", "cp1254", "cp1255", "cp1256", "cp866", "cp874",
    "koi8-r", "cp932", "cp949", "gb18030", "big5hkscs",
)  # fmt: skip
"""Code pages that spreadsheets write elsewhere. A few short names cannot tell them apart."""


def decode(content: bytes, refused: Sequence[str] = OTHERS) -> tuple[str, str | None]:
    """Return the text, and `WESTERN` if it is not Unicode.

    Raises:
        UsageError: if it is no text, or more likely in one of the code pages ``refused``.
    """
    if content.isascii() and b"\0" not in content:  # as most files are; chardet is slow to import
        return content.decode(), None
    import chardet

    encoding = chardet.detect(
        content, max_bytes=len(content), include_encodings=(*UNICODE, WESTERN, *refused), compat_names=False
    )["encoding"]
    if encoding is None:
        raise UsageError("not text; save it as UTF-8 (in Excel: CSV UTF-8)")
    text = content.decode(encoding, "replace")
    is_unicode = encoding in UNICODE
    is_mixed = not is_unicode and not content.decode("utf-8", "ignore").isascii()  # rows of two programs
    if is_mixed or text != content.decode(encoding if is_unicode else WESTERN, "ignore"):
        raise UsageError(
            f"its encoding is uncertain (perhaps {encoding}), so letters could be wrong; save it as UTF-8 "
            "(in Excel: CSV UTF-8)"
        )
    return text, None if is_unicode else WESTERN
