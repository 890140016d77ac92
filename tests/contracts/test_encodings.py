"""Every text file is opened with a named encoding. Without one, Windows uses that of its language.

ruff has a rule for this, but it misses every path that is in a variable.
"""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
ARCHIVES = ("tarfile", "archive", "rasterio")
"""What they open is bytes in any mode."""
POSITION = {"read_text": 0, "write_text": 1, "FileHandler": 2, "TextIOWrapper": 1}
"""Functions that always handle text, and which of their arguments is the encoding."""
OPENING = ("open", "fdopen", "NamedTemporaryFile", "TemporaryFile")
"""Functions that handle text in some modes."""
CANDIDATE = re.compile(rf"(\b({'|'.join([*POSITION, *OPENING])})|\bsubprocess\.\w+)\(")
"""Code without this has no such call, and need not be parsed."""


def lacks_encoding(call):
    owner, _, name = ast.unparse(call.func).rpartition(".")
    given = {word.arg: word.value for word in call.keywords}
    if "encoding" in given:
        return False
    if name in POSITION:
        return len(call.args) <= POSITION[name]
    if owner == "subprocess":
        return "text" in given
    if name not in OPENING:
        return False
    words = [node.value for node in (*call.args[:2], given.get("mode")) if isinstance(node, ast.Constant)]
    if modes := [word for word in words if isinstance(word, str) and set(word) <= set("rwaxbt+")]:
        return "b" not in modes[-1] and owner not in ARCHIVES
    return name == "open" and not (owner and call.args) and owner not in ARCHIVES  # not Image.open(file)


def faults(source):
    if not CANDIDATE.search(source):
        return []
    return [
        node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call) and lacks_encoding(node)
    ]


def test_the_check_tells_text_from_bytes():
    wrong = (
        "open(p); open(p, 'w'); p.open(); p.open(mode='a'); p.read_text(); p.write_text(t); FileHandler(p)"
    )
    right = "open(p, 'rb'); p.open('rb+'); Image.open(p); p.read_text('utf-8'); open(p, encoding='utf-8')"
    assert (len(faults(wrong)), faults(right)) == (7, [])


@pytest.mark.parametrize("folder", ["src", "examples", "benchmarks", "docs"])
def test_text_has_a_named_encoding(folder):
    files = list((ROOT / folder).rglob("*.py"))
    found = [f"{file}:{call.lineno}" for file in files for call in faults(file.read_text("utf-8"))]
    assert files
    assert not found, 'add encoding="utf-8"'
