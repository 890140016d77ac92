"""Read the tables in cp1252 that the runs of releases up to 0.6 refer to, by the rule of release 0.6."""

import re

_CODE_PAGES = ("cp1252", "mac_roman", "cp850", "cp1250", "cp1251", "cp1254", "cp1257", "cp932", "gb18030")
_UNICODE = ("ascii", "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32")
_HEAD_START = 0.002
_DOUBTFUL = re.compile(
    r"[^\0-\x7f\xa0°±²³µ½®–’€œÀ-ÿ]|[ðþýÐÞÝ]|Ã[\x80-\xbf]|[a-z][\xa0°±½®–€][a-z]|(?<![a-zA-Z])[’–][a-zA-Z]|\bæ[a-z]?\b"
    r"|\b(?![àéåöØ]\b)[À-ÿœ]+\b"
)
"""What other alphabets look like in cp1252."""


def western_text(content: bytes) -> str | None:
    """Return the text of bytes that are not Unicode, or None if release 0.6 has refused them."""
    import chardet

    cells = b" ".join(dict.fromkeys(cell for cell in re.split(rb"[,;\t\r\n]", content) if not cell.isascii()))
    found = chardet.detect_all(
        cells, True, max_bytes=len(cells) + 1, include_encodings=(*_UNICODE, *_CODE_PAGES), compat_names=False
    )
    best = max(found, key=lambda one: one["confidence"] + _HEAD_START * (one["encoding"] == "cp1252"))
    text = content.decode("cp1252", "replace")
    is_western = best["encoding"] and text == content.decode(best["encoding"], "replace")
    return text if is_western and not _DOUBTFUL.search(text) else None
