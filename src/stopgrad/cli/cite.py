"""`stopgrad cite`: print BibTeX entries."""

import os
from pathlib import Path
from typing import Annotated

import typer

from stopgrad.cli.output import Json, show

app = typer.Typer()


@app.command()
def cite(
    name: Annotated[
        str, typer.Argument(help="A run, the name of a method from `stopgrad methods`, or stopgrad itself.")
    ] = "stopgrad",
    as_json: Json = False,
) -> None:
    """Print BibTeX entries: of stopgrad and the networks of a run, or of a method."""
    from stopgrad.methods.citations import BIBTEX, DEFAULT_NETWORKS, NETWORKS, Citations
    from stopgrad.version import VERSION

    cited = Citations()
    if name == "stopgrad":
        networks = [one.removeprefix("hf:") for one in DEFAULT_NETWORKS]
        cited(*(paper for one in DEFAULT_NETWORKS for paper in NETWORKS[one].papers))
        says = f"The default networks are {' and '.join(networks)}. `stopgrad cite RUN` names those of a run."
    else:
        from stopgrad.methods.catalog import CATALOG, lookup

        if name in CATALOG or not (os.path.exists(name) or "/" in name or os.sep in name):
            entry = BIBTEX[lookup(name).cite]
            show({"name": name, "bibtex": entry}, as_json, [entry])
            return
        from stopgrad.jobs.provenance import Provenance
        from stopgrad.stored.run import RunFolder

        made = Provenance(cited)
        says, networks = made.describe(RunFolder.existing(Path(name)).path), made.networks
    entries = {"bibtex": BIBTEX["stopgrad"], "version": VERSION, "networks": networks}
    lines = [BIBTEX["stopgrad"], "", f"% {says.replace('@', ' at ')}", cited.bibtex]
    show({"name": name, **entries, "references": cited.bibtex}, as_json, lines)
