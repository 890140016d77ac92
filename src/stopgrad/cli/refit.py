"""The refit command."""

from pathlib import Path
from typing import Annotated

import typer

from stopgrad.cli.output import Json, Quiet, at_work, show
from stopgrad.cli.runs import DataSets, Device, summary_lines, with_assignments
from stopgrad.config import flags

app = typer.Typer()


@app.command()
def refit(
    run: Annotated[Path, typer.Argument(help="Folder of a run of adapt or refit. It is not changed.")],
    labels: Annotated[
        str,
        typer.Option(metavar="FILE", help="Table of file names and labels, and perhaps splits and groups."),
    ],
    out: Annotated[Path, typer.Option(help="Folder of the new run.")],
    data: Annotated[str | None, typer.Option(help="Folder of the images. Default: that of the run.")] = None,
    sets: DataSets = None,
    device: Device = "auto",
    quiet: Quiet = False,
    as_json: Json = False,
) -> None:
    """Improve an adapted encoder with labels, from the vectors that it has."""
    with at_work(quiet) as jobs:
        images = with_assignments(flags.settings_of({"data": data}), sets, ["data"]).get("data")
        summary = jobs.refit(run, labels=labels, out=out, data=images, device=device, quiet=quiet)
    show(summary, as_json, summary_lines(summary))
