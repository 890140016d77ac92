"""The exports of Label Studio: its nested tasks, and the names that it gives to files."""

import json
import re
from typing import Any
from urllib.parse import unquote

_UPLOAD = re.compile(r"(?:.*/)?upload/\d+/[0-9a-f]{8}-([^/]+)|[0-9a-f]{8}-([^/]+\.\w+)")
_LOCAL = "/data/local-files/?d="


def uploaded_name(cell: str) -> str | None:
    """Return the name of an uploaded file, as `as_uploaded` spells it; None for any other cell.

    >>> uploaded_name("/data/upload/1/0a1b2c3d-my_cat.png")
    'my_cat.png'
    """
    match = _UPLOAD.fullmatch(cell)
    return unquote(match[1] or match[2]) if match else None


def as_uploaded(name: str) -> str:
    """Return a file's name without the characters that an upload removes."""
    return re.sub(r"[^-\w.]", "", name.replace(" ", "_"))


def local_path(cell: str) -> str:
    """Return the path of a file in local storage, and any other cell as it is."""
    return unquote(cell.partition(_LOCAL)[2]) if _LOCAL in cell else cell


def flattened(task: dict[str, Any]) -> list[dict[str, Any]]:
    """Return a row for each annotation of a task, as in the CSV export. Any other record is one row."""
    if not isinstance(task.get("data"), dict) or not isinstance(task.get("annotations"), list):
        return [task]
    done = [one for one in task["annotations"] if not one.get("was_cancelled")]
    return [task["data"] | _answers(one.get("result", ())) for one in done] or [task["data"]]


def _answers(results: list[dict[str, Any]]) -> dict[str, Any]:
    answers = {}
    for result in results:
        kind = result.get("type")
        # an answer with a position is about a region, not about the image
        if kind in ("choices", "number", "rating") and not {"x", "points"} & result["value"].keys():
            value = result["value"][kind]
            if kind == "choices":
                value = json.dumps(value, ensure_ascii=False) if len(value) > 1 else "".join(value)
            answers[result["from_name"]] = value
    return answers
