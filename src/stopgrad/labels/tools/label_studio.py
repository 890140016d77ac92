"""The exports of Label Studio: its nested tasks, and the names that it gives to files."""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from statistics import fmean
from typing import Any
from urllib.parse import unquote

from stopgrad.data.usual_names import LABELS, counted
from stopgrad.labels.tools.export import Export, Record, one_cell, only_field, prediction_notes

_UPLOAD = re.compile(r"(?:.*/)?upload/\d+/[0-9a-f]{8}-([^/]+)|[0-9a-f]{8}-([^/]+\.\w+)")
_LOCAL = "/data/local-files/?d="
OF_ANNOTATION = ("annotation_id", "annotator")
"""The columns by which the forms CSV and JSON-MIN are recognised."""
_BOOKKEEPING = {*OF_ANNOTATION, "id", "created_at", "updated_at", "lead_time"}
_KINDS = ("choices", "taxonomy", "number", "rating")
_OF_REGION = {"x", "points", "rle"}
_USUAL = (*LABELS, "choice", "taxonomy")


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
    """Return a row for each annotation of a task, as ``data.rules`` 4 does. Any other record is one row."""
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


def is_task(record: Any) -> bool:
    """Whether a record is a task in the form JSON."""
    return (
        isinstance(record, dict) and isinstance(record.get("data"), dict) and _annotations(record) is not None
    )


def _annotations(task: Mapping[str, Any]) -> Any:
    return task.get("annotations", task.get("completions"))  # their name before release 1.0


def read_tasks(tasks: Sequence[Mapping[str, Any]], named: str | None) -> Export:
    """Read the form JSON. An answer replaces what was imported with its task. ``named`` is ``data.label``."""
    answers = [_answers_to(task) for task in tasks]
    questions = list(dict.fromkeys(name for own in answers for name in own))
    predicted = sum(
        bool(task.get("predictions")) and not own for task, own in zip(tasks, answers, strict=True)
    )
    notes = prediction_notes(predicted, len(questions), "predictions")
    label = only_field(questions, named, _USUAL) if questions else None
    records = [task["data"] | dict.fromkeys(questions) for task in tasks]
    notes += _agree(records, answers, label)
    return Export(list(enumerate(records, 1)), None, label, notes)


def read_annotations(rows: Iterable[Record]) -> Export:
    """Read the forms CSV and JSON-MIN. They have a row for each annotation, and do not mark its answers."""
    lines, imported = dict[str, int](), set[str]()
    by_task: dict[str, dict[str, list[Any]]] = defaultdict(dict)
    for line, row in rows:
        lines.setdefault(task := str(row.get("id", line)), line)
        cells = {
            name: cell for name, cell in row.items() if name not in _BOOKKEEPING and cell not in (None, "")
        }
        for name, cell in cells.items():
            by_task[task].setdefault(name, []).append(_of_cell(cell))
        if not row.get("annotation_id"):
            imported |= cells.keys()
    answers = [by_task[task] for task in lines]
    label = _only_question(answers, imported)
    records: list[dict[str, Any]] = [{} for _ in lines]
    notes = _agree(records, answers, label)
    return Export(list(zip(lines.values(), records, strict=True)), None, label, notes)


def _only_question(answers: Sequence[Mapping[str, list[Any]]], imported: set[str]) -> str | None:
    """Return the column of answers, if just one shows it. Tasks without any have the ``imported`` columns."""
    questions = {
        name
        for own in answers
        for name, cells in own.items()
        if name == "choice"
        or isinstance(cells[0], _Paths)
        or len(set(cells)) > 1
        or (imported and name not in imported)
    }
    return questions.pop() if len(questions) == 1 else None


class _Paths(frozenset[tuple[str, ...]]):
    """The choices of an answer. In a taxonomy, each is the path from its root."""


def _answers_to(task: Mapping[str, Any]) -> dict[str, list[Any]]:
    """Return what the annotators say about the whole image. One who is marked as ground truth decides."""
    done = [one for one in _annotations(task) if not one.get("was_cancelled")]
    answers = defaultdict(list)
    for annotation in [one for one in done if one.get("ground_truth")] or done:
        results = [one for one in annotation.get("result") or () if "value" in one]
        regions = {one.get("id") for one in results if _OF_REGION & one["value"].keys()} - {None}
        for result in results:
            is_of_image = result.get("id") not in regions and not _OF_REGION & result["value"].keys()
            if is_of_image and (answer := _of_value(result["value"])) is not None:
                answers[result["from_name"]].append(answer)
    return answers


def _of_value(value: Mapping[str, Any]) -> Any:
    if value.get("choices"):
        return _Paths((choice,) for choice in value["choices"])
    if value.get("taxonomy"):
        paths = [tuple(path) if isinstance(path, list) else (path,) for path in value["taxonomy"]]
        above = {path[:depth] for path in paths for depth in range(len(path))}
        return _Paths(set(paths) - above)
    return float(value["number"]) if value.get("number") is not None else value.get("rating")


def _of_cell(cell: Any) -> Any:
    """Return the answer in a cell such as [{"taxonomy": [["a", "b"]]}], and any other cell as text."""
    value = cell
    if isinstance(cell, str) and cell.startswith(("[{", "{")):
        with suppress(ValueError):
            value = json.loads(cell)
    if isinstance(value, list) and len(value) == 1:
        value = value[0]
    if isinstance(value, dict) and value.keys() & _KINDS and not value.keys() & _OF_REGION:
        return _of_value(value)
    return str(cell)


def _agree(
    records: list[dict[str, Any]], answers: Sequence[Mapping[str, list[Any]]], label: str | None
) -> list[str]:
    """Put the answer of the majority into each record, or the mean of numbers. Return notes on disputes."""
    every = [answer for own in answers for given in own.values() for answer in given]
    paths = {path for answer in every if isinstance(answer, _Paths) for path in answer}
    leaves, outvoted, undecided = Counter(path[-1] for path in paths), set[int](), set[int]()
    for at, (record, own) in enumerate(zip(records, answers, strict=True)):
        for name, given in own.items():
            answer, votes = Counter(given).most_common(1)[0]
            if all(isinstance(one, float) for one in given):
                answer = f"{fmean(given):.15g}"
            elif votes < len(given):
                answer = answer if 2 * votes > len(given) else None
                if label in (None, name):
                    (undecided if answer is None else outvoted).add(at)
            if isinstance(answer, _Paths):
                answer = one_cell(
                    sorted(path[-1] if leaves[path[-1]] == 1 else "/".join(path) for path in answer)
                )
            record[name] = answer
    notes = (
        [f"the annotators disagree on {counted(len(outvoted))}, where the majority decides"]
        if outvoted
        else []
    )
    if undecided:
        notes.append(f"left without an answer: {counted(len(undecided))} on which no majority agrees")
    return notes
