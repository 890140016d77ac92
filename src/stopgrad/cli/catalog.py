"""Commands that list and explain the options: methods, cite, settings."""

from dataclasses import asdict
from textwrap import wrap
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
    from stopgrad.diagnostics.theory_record import record_of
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
        if record := record_of(row["parts"]):
            lines += ["", record.of_deep_networks()]
        show(row, False, lines)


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


@app.command()
def settings(
    path: Annotated[
        str,
        typer.Argument(
            help="What to explain, such as optimizer, optimizer.lr or adapt. Default: the top-level settings."
        ),
    ] = "",
    as_json: Json = False,
) -> None:
    """Explain the settings of pretrain and adapt. Change them with --set or --config."""
    from stopgrad.config.reference import groups

    found = groups(path)
    if as_json:
        show({"settings": [asdict(group) for group in found]}, True, [])
        return
    lines = []
    for group in found if path else found[:1]:
        lines += [group.title, *_indented(group.says, 2), ""]
        for own in group.settings:
            default = f"; default: {own.default}" if own.default else ""
            lines += [f"  {own.path}  ({own.values}{default})", *_indented(own.says, 6)]
        lines.append("")
    lines.append(
        "" if path else "To see the settings of a group, add its name: `stopgrad settings optimizer`."
    )
    print("\n".join(lines).rstrip())


def _indented(text: str, width: int) -> list[str]:
    return wrap(text, 100, initial_indent=" " * width, subsequent_indent=" " * width)
