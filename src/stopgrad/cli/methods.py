"""`stopgrad methods`: list and explain the training methods."""

from typing import Annotated, Any

import typer

from stopgrad.cli.output import Json, console, show, table

app = typer.Typer()


@app.command()
def methods(
    name: Annotated[
        str | None, typer.Argument(help="Method to explain. Without it, all methods are listed.")
    ] = None,
    as_json: Json = False,
) -> None:
    """List the training methods, or explain one of them.

    The explanation has the method's equation, and what theory predicts for it.
    """
    from stopgrad.methods.catalog import CATALOG, lookup

    chosen = CATALOG.values() if name is None else [lookup(name)]
    rows: list[dict[str, Any]] = [
        {
            "name": entry.name,
            "title": entry.title,
            "paper": entry.paper,
            "section": entry.section,
            "cite": entry.cite,
            "parts": entry.method.model_dump(mode="json"),
            "projector": entry.projector.model_dump(mode="json"),
            "equation": entry.method.explain(),
            "notes": entry.method.notes(),
        }
        for entry in chosen
    ]
    if as_json:
        show({"methods": rows}, True, [])
    elif name is None:
        console().print(table(("method", "what it is", "source"), [
            (row["name"], row["title"], f"{row['paper']}, {row['section']}".rstrip(", ")) for row in rows
        ]))  # fmt: skip
    else:
        row = rows[0]
        source = f"{row['paper']}, {row['section']}".rstrip(", ")
        lines = [row["title"], f"Source: {source}", "", row["equation"], "", *row["notes"]]
        show(row, False, lines)
