"""Adjusts the generated Python reference for the site."""

import re
from typing import Any

ROLE = re.compile(r":(?:func|mod|class|attr|meth|data):(?=<code)")


def on_page_content(html: str, **_: Any) -> str:
    """Leave out the roles of the docstrings' references, which are another tool's."""
    return ROLE.sub("", html)
