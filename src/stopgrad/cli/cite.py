"""`stopgrad cite`: print a BibTeX entry."""

from typing import Annotated

import typer

from stopgrad.cli.output import Json, show

app = typer.Typer()


@app.command()
def cite(
    name: Annotated[
        str, typer.Argument(help="Name of a method, from `stopgrad methods`, or stopgrad itself.")
    ] = "stopgrad",
    as_json: Json = False,
) -> None:
    """Print the BibTeX entry for citing a method's paper."""
    from stopgrad.methods.citations import BIBTEX

    if name == "stopgrad":
        key = name
    else:
        from stopgrad.methods.catalog import lookup

        key = lookup(name).cite
    show({"name": name, "bibtex": BIBTEX[key]}, as_json, [BIBTEX[key]])
