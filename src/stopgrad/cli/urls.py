"""Refuse a URL wherever the command line takes none, before it can become a path."""

import re
from collections.abc import Sequence

from stopgrad._utils.paths import local_input, local_output, refuse_credentials

_FOR_IMAGES = ("--data", "--data-dir", "--labels", "--set")
_UPLOADING = ("embed", "classify")
_OUTPUTS = ("--out", "--onnx", "--plot", "--store")


def check_urls(words: Sequence[str]) -> None:
    """Raise `UsageError` for a URL in the wrong place, or with credentials."""
    for before, word in zip(["", *words], words, strict=False):
        flag, value = word.split("=", 1) if word.startswith("--") and "=" in word else (before, word)
        refuse_credentials(value)
        if not re.match(r"[\w+.-]{2,}://", value):
            continue
        if flag in _OUTPUTS:
            if flag != "--out" or words[0] not in _UPLOADING:
                local_output(value, flag)
        elif flag not in _FOR_IMAGES or words[0] in ("reproduce", "theory"):
            local_input(value)
