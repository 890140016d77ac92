"""Turn the bytes of a user's file into text."""

from stopgrad.errors import UsageError

UNICODE = ("utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-le", "utf-32-be")


def decode(content: bytes) -> str:
    """Return the text of UTF-8, UTF-16 or UTF-32, with or without a byte order mark.

    No other encoding is guessed, since a few short names do not show it: the bytes of the Turkish "ağaç" are
    "aðaç" in Western Europe.

    Raises:
        UsageError: if it is no text, or not Unicode.
    """
    encoding = None
    if b"\0" in content:  # all other text is UTF-8, and need not wait for the import
        import chardet

        encoding = chardet.detect(content, include_encodings=UNICODE, no_match_encoding="utf-8")["encoding"]
    try:
        return content.decode(encoding or "utf-8-sig")
    except UnicodeDecodeError as error:
        if b"\0" in content:
            raise UsageError("not text; save it as UTF-8 (in Excel: CSV UTF-8)") from None
        line = len(error.object[: error.end].splitlines())
        raise UsageError(
            f"line {line}: its encoding is not UTF-8, and the file does not say which letters it means; "
            "save it as UTF-8 (in Excel: CSV UTF-8)"
        ) from None
