"""Read YAML as people write and save it, within limits, and refuse what YAML would misread silently."""

import copy
import re
from functools import lru_cache
from pathlib import Path
from typing import Any

import yaml

from stopgrad.errors import UsageError

MOST_BYTES, MOST_VALUES, MOST_DEPTH = 2**18, 20_000, 32
"""Limits of a file. What an alias repeats counts each time."""


class _Refused(yaml.MarkedYAMLError):
    """Valid YAML that is not accepted."""


class _Loader(yaml.SafeLoader):
    def construct_whole_number(self, node: yaml.ScalarNode) -> int | str:
        """Read 010 as ten and 1:30 as text. YAML 1.1 makes 8 and 90 of them."""
        if re.fullmatch(r"[-+]?\d+", node.value):
            return int(node.value)
        return str(node.value) if ":" in node.value else self.construct_yaml_int(node)

    def fetch_more_tokens(self) -> None:
        """Stop early in deep brackets, on which the scanner spends quadratic time."""
        if self.flow_level + len(self.indents) > MOST_DEPTH:
            raise _Refused(problem=f"nested more than {MOST_DEPTH} levels deep")
        super().fetch_more_tokens()


_Loader.add_constructor("tag:yaml.org,2002:int", _Loader.construct_whole_number)
_Loader.add_constructor(
    "tag:yaml.org,2002:timestamp", lambda loader, node: node.value
)  # a folder named 2026-01-31


def read_mapping(path: Path, called: str) -> dict[str, Any]:
    """Read a YAML file of names and values; ``called`` names it in the message of a `UsageError`."""
    try:
        with path.open("rb") as file:
            raw = file.read(MOST_BYTES + 1)
    except OSError as error:
        raise UsageError(f"{called}: {error.strerror}") from None
    if len(raw) > MOST_BYTES:
        raise UsageError(f"{called}: larger than {MOST_BYTES // 1024} KiB, so it is not a file of settings")
    content = parse_yaml(raw, f"{called}:")
    if not isinstance(content, dict):
        raise UsageError(f"{called}: has no settings; write a mapping of names to values, as in name: value")
    return content


def parse_yaml(text: str | bytes, called: str) -> Any:
    """Return the value of a YAML text. The message of a `UsageError` begins with ``called``."""
    try:
        return copy.deepcopy(_parsed(text))
    except _Refused as error:
        raise UsageError(f"{called} {error.problem}") from None
    except yaml.reader.ReaderError:
        raise UsageError(f"{called} not YAML in UTF-8; save it as text in UTF-8") from None
    except (yaml.YAMLError, ValueError, LookupError) as error:  # the last two: a tag that does not fit
        mark, problem = getattr(error, "problem_mark", None), getattr(error, "problem", None) or ""
        line = f" in line {mark.line + 1}" if mark else ""
        hints = {"'\\t'": "; indent with spaces, not tabs", "escape": _BACKSLASH, "'`'": "; remove the ```"}
        hint = next((hint for sign, hint in hints.items() if sign in problem), "")
        if not hint and "\\xa0" in ascii(text):
            hint = "; replace its no-break spaces by plain ones"
        raise UsageError(f"{called} not YAML{line}{hint}") from None


@lru_cache(maxsize=16)
def _parsed(text: str | bytes) -> Any:
    """The parser is slow, and a command reads the settings of its run many times."""
    loader = _Loader(text)
    if (root := loader.get_single_node()) is None:
        return None
    _check(root)
    return loader.construct_document(root)


_BACKSLASH = "; put a path with backslashes in single quotes"


def _check(root: yaml.Node) -> None:
    """Check the limits, and that no key is repeated: YAML would keep only its last value."""
    waiting, count = [(root, 1)], 1
    while waiting:
        node, depth = waiting.pop()
        if isinstance(node, yaml.ScalarNode):
            if re.search("[\0-\x09\x0b-\x1f]", node.value):
                raise _Refused(problem=f"not plain text in line {node.start_mark.line + 1}{_BACKSLASH}")
            continue
        inner = node.value
        if isinstance(node, yaml.MappingNode):
            _check_keys([key for key, _ in inner if isinstance(key, yaml.ScalarNode)])
            inner = [one for pair in inner for one in pair]
        if depth > MOST_DEPTH:
            raise _Refused(problem=f"nested more than {MOST_DEPTH} levels deep")
        if (count := count + len(inner)) > MOST_VALUES:
            raise _Refused(problem=f"longer than {MOST_VALUES:,} values")
        waiting += [(one, depth + 1) for one in inner]


def _check_keys(keys: list[yaml.ScalarNode]) -> None:
    lines: dict[str, int] = {}
    for key in keys:
        line = key.start_mark.line + 1
        if key.value in lines and key.value != "<<":
            both = f"lines {lines[key.value]} and {line}"
            raise _Refused(problem=f"ambiguous, because {key.value!r} is set twice, in {both}; join them")
        lines[key.value] = line
