"""Running the explorer's server."""

import asyncio
import socket
import threading
import webbrowser
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from stopgrad.errors import UsageError, names_checked, require
from stopgrad.files import to_json
from stopgrad.progress import display, phase
from stopgrad.shell import WINDOWS

HOST = "127.0.0.1"


def serve(runs: Sequence[Path], store: Path, port: int, *, open_browser: bool) -> None:
    """Serve the explorer on this machine until interrupted; the address is printed on stdout.

    Port 0 chooses a free port. For ``runs`` and ``store`` see :func:`stopgrad.explorer.app.create_app`.

    Raises:
        UsageError: if the port is taken.
        MissingExtra: if FastAPI, uvicorn or plotly is not installed.
    """
    with _listening(port) as listener:
        from stopgrad.explorer.app import create_app

        print(f"explorer at {_address(listener)} (Ctrl-C to stop)", flush=True)
        _run(create_app(runs, store), listener, open_browser)


@names_checked()
def label(
    run: str | Path, data: str | Path | Mapping[str, Any] | None = None, *, labels: str | Path | None = None,
    port: int = 0, browser: bool = True, device: str = "auto", as_json: bool = False,
) -> None:  # fmt: skip
    """Serve the page for labelling on this machine until interrupted; its address is printed.

    Args:
        run: a run folder.
        data: a folder; by default the run's images.
        labels: the .csv file of the labels, which need not exist; by default one in the run folder.
        port: 0 chooses a free one.
        browser: whether to open the page.
        device: "auto", "cpu", "cuda" or "mps".
        as_json: whether to print the address and the file as JSON.
    """
    with _listening(port) as listener:
        with display():
            with phase("Starting", kept=False):
                from stopgrad.collection.labelling import Labelling
                from stopgrad.explorer.app import create_app
                from stopgrad.explorer.labelling import LabelPage
            page = LabelPage(work := Labelling.open(run, data, labels, device))
            page.next()  # finds the neighbours while the terminal can show the progress
        about = {
            **work.collection.described(),
            "address": _address(listener),
            "labels": str(work.record.path),
        }
        line = (
            f"label at {about['address']} (Ctrl-C to stop); each label is saved at once in {about['labels']}"
        )
        print(to_json(about) if as_json else line, flush=True)
        runs = [work.collection.source.loaded.folder.path]
        _run(create_app(runs, Path("results/ledger"), page.router()), listener, browser)


@contextmanager
def _listening(port: int) -> Iterator[socket.socket]:
    """Check the libraries and take the port, before any long work."""
    require("uvicorn", "explorer")
    require("fastapi", "explorer")
    require("plotly", "report")
    with socket.socket() as listener:
        if not WINDOWS:  # there it would allow a port that another server is using
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((HOST, port))
        except OSError:
            raise UsageError(f"--port: {port} is in use; another one, or 0 for any that is free") from None
        listener.listen()  # from now on a browser waits for the server instead of being refused
        yield listener


def _address(listener: socket.socket) -> str:
    return f"http://{HOST}:{listener.getsockname()[1]}"


def _run(app: Any, listener: socket.socket, open_browser: bool) -> None:
    uvicorn = require("uvicorn", "explorer")
    if open_browser:
        threading.Timer(0.3, webbrowser.open, [_address(listener)]).start()
    server = uvicorn.Server(uvicorn.Config(app, log_level="warning", server_header=False))
    # pages that follow a run keep a connection open; this ends it, so that the server can stop
    app.state.ending = lambda: server.should_exit
    if not _in_event_loop():
        server.run(sockets=[listener])
        return
    with ThreadPoolExecutor(1) as pool:  # Jupyter has its own event loop in this thread
        try:
            pool.submit(server.run, [listener]).result()
        finally:
            server.should_exit = True


def _in_event_loop() -> bool:
    try:
        return asyncio.get_running_loop().is_running()
    except RuntimeError:
        return False
