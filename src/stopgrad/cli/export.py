"""`stopgrad export`: save an encoder for other programs."""

from pathlib import Path
from typing import Annotated, Literal

import typer

from stopgrad.cli.options import Run
from stopgrad.cli.output import Json, Quiet, at_work, show
from stopgrad.cli.paths import check_paths

app = typer.Typer()


@app.command()
def export(
    run: Run,
    format: Annotated[
        Literal["safetensors", "timm", "torch", "onnx"], typer.Option(help="File format.")
    ] = "safetensors",
    out: Annotated[
        Path | None, typer.Option(help="Where to write the result. Default: exported/ in the run folder.")
    ] = None,
    data: Annotated[
        Path | None,
        typer.Option(help="The images to work on. The example code is tried on them. Default: the run's."),
    ] = None,
    as_json: Json = False,
    quiet: Quiet = False,
) -> None:
    """Save a run's encoder for use in other programs. The saved file is checked."""
    check_paths(run)
    with at_work(quiet) as jobs:
        result = jobs.export(run, format, out, data)
    lines = [f"{result['model']}  (checked: its vectors differ by at most {result['max_difference']:.1e})"]
    show(result, as_json, [*lines, f"how to use it: {result['description']}", *result["notes"]])
