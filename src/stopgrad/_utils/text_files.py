"""Turn the bytes of a user's file into text."""

import json

from stopgrad.errors import UsageError


def decode(content: bytes) -> str:
    """Return the text of UTF-8, UTF-16 or UTF-32, with or without a byte order mark.

    No other encoding is guessed, since a few short names do not show it: the bytes of the Turkish "ağaç" are
    "aðaç" in Western Europe.

    Raises:
        UsageError: if it is no text, or not Unicode.
    """
    try:
        return content.decode(_encoding_of(content))
    except UnicodeDecodeError as error:
        if b"\0" in content:
            raise UsageError("not text; save it as UTF-8 (in Excel: CSV UTF-8)") from None
        line = len(error.object[: error.end].splitlines())
        raise UsageError(
            f"line {line}: its encoding is not UTF-8, and the file does not say which letters it means; "
            "save it as UTF-8 (in Excel: CSV UTF-8)"
        ) from None


def _encoding_of(content: bytes) -> str:
    """Tell the kind of Unicode by the first letters, or by the ends of the lines if those are not Latin."""
    if (encoding := json.detect_encoding(content)) == "utf-8" and b"\0" in (bare := content.rstrip(b"\0")):
        for wide in ("utf-16-le", "utf-16-be"):
            if 2 * content[: len(bare) + 1].decode(wide, "ignore").count("\n") > bare.count(b"\n"):
                return wide
    return encoding
