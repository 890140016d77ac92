"""Builds the generated pages of the site, shows notebooks as pages, and adjusts the Python reference."""

import json
import re
from pathlib import Path
from typing import Any

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

from stopgrad.config import reference
from stopgrad.lab.ledger.store import DEFAULT
from stopgrad.lab.page import markdown
from stopgrad.lab.page.__main__ import read

ROLE = re.compile(r":(?:func|mod|class|attr|meth|data):(?=<code)")


class Notebook(File):
    """A notebook with its stored outputs. It becomes Markdown, so that its links are checked like others."""

    def is_documentation_page(self) -> bool:
        """Return True, which MkDocs does only for files that end in .md."""
        return True


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the ledger's pages, and replace the notebooks by pages."""
    rows = read(Path(config.config_file_path).parent / DEFAULT)
    for name, content in markdown.pages(rows).items():
        files.append(File.generated(config, f"results/{name}", content=content))
    for file in [file for file in files if file.src_uri.endswith(".ipynb")]:
        cells = json.loads(file.content_string)["cells"]
        source = f"*To run this notebook, open `docs/{file.src_uri}` of the repository.*"
        content = "\n\n".join([*map(_cell, cells), source])
        files.remove(file)
        files.append(Notebook.generated(config, file.src_uri, content=content))
    return files


def _cell(cell: dict[str, Any]) -> str:
    source = "".join(cell["source"])
    if cell["cell_type"] != "code":
        return source
    return "\n\n".join([f"```python\n{source}\n```", *map(_output, cell["outputs"])])


def _output(output: dict[str, Any]) -> str:
    data = output.get("data", {})
    if "image/png" in data:
        return f'<img alt="The plot of the code above" src="data:image/png;base64,{data["image/png"]}">'
    text = "".join(output.get("text") or data["text/plain"])
    return f"```text\n{text.rstrip()}\n```"


def on_page_markdown(text: str, **_: Any) -> str:
    """Add the tables of the settings to their page."""
    return reference.page(text) if reference.MADE in text else text


def on_page_content(html: str, **_: Any) -> str:
    """Leave out the roles of the docstrings' references, which are another tool's."""
    return ROLE.sub("", html)
