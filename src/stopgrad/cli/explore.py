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

    The page also has the tested claims of the papers. Only this machine can open it.
    """
    from stopgrad.explorer.serve import serve

    serve(_found(runs), store, port, open_browser=browser)


def _found(given: list[Path] | None) -> list[Path]:
    """Return the given run folders, and the run folders directly inside other folders."""
    found = []
    for path in given or [Path("runs")]:
        inside = [path] if _is_run(path) else sorted(child for child in path.glob("*") if _is_run(child))
        if given and not inside:
            raise UsageError(f"{path}: not a run folder (it has no metrics.jsonl), and there is no run in it")
        found += inside
    return found


def _is_run(path: Path) -> bool:
    return (path / "metrics.jsonl").is_file()
