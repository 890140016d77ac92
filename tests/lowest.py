"""Print constraints for pip that turn each lower bound of pyproject.toml into that exact version.

`make test-lowest` installs them. Bounds that cannot be installed together make it fail.
"""

import re
import tomllib
from pathlib import Path

PROJECT = Path(__file__).parents[1] / "pyproject.toml"
TOOLS = ("all", "bench", "browser", "dev", "docs", "tutorials")
"""Extras that add nothing that a user's program runs."""
READERS = ("transformers",)
"""Packages of these extras that users load exports with."""


def pins():
    """Return the constraints. Every dependency must have a lower bound.

    >>> {"torch", "timm", "transformers"} < {pin.partition("==")[0] for pin in pins()}
    True
    """
    project = tomllib.loads(PROJECT.read_text(encoding="utf-8"))["project"]
    needed = set(project["dependencies"])
    for extra, lines in project["optional-dependencies"].items():
        needed |= {line for line in lines if extra not in TOOLS or line.startswith(READERS)}
    bounds = {line: re.match(r"([\w.-]+).*?>=([\w.]+)", line) for line in sorted(needed)}
    assert all(bounds.values()), f"no lower bound: {[line for line in bounds if not bounds[line]]}"
    return [f"{found[1]}=={found[2]}" for found in bounds.values()]


if __name__ == "__main__":
    print(*pins(), sep="\n")
