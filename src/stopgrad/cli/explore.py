"""Command that opens the explorer."""

from pathlib import Path
from typing import Annotated

import typer

from stopgrad.cli.options import PORT
from stopgrad.errors import UsageError

app = typer.Typer()

STORE = Path("results/ledger")


@app.command()
def explore(
    runs: Annotated[
        list[Path] | None, typer.Argument(help="Run folders, or folders that contain runs. Default: runs/.")
    ] = None,
    store: Annotated[Path, typer.Option(help="Folder for the results of `stopgrad reproduce`.")] = STORE,
    port: Annotated[int, typer.Option(min=0, max=65535, help="Port of the page. 0: any free port.")] = PORT,
    browser: Annotated[
        bool, typer.Option("--browser/--no-browser", help="Open the page in the browser.")
    ] = True,
) -> None:
    """Show your runs and the theory in the browser.

    The page also has the tested claims of the papers. Runs that start later appear by themselves. Only this
    machine can open it.
    """
    from stopgrad.explorer.serve import serve

    for path in runs or ():
        if not path.is_dir():
            raise UsageError(f"{path}: no such folder; name a run, or a folder that contains runs")
    serve(runs or [Path("runs")], store, port, open_browser=browser)
