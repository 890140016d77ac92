"""Running the explorer's server."""

import asyncio
import atexit
import socket
import threading
import webbrowser
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from html import escape
from pathlib import Path
from time import sleep
from typing import TYPE_CHECKING, Any

from stopgrad._utils.files import to_json
from stopgrad._utils.progress import display, phase
from stopgrad._utils.shell import WINDOWS
from stopgrad.errors import UsageError, names_checked, require

if TYPE_CHECKING:
    from torch import nn

    from stopgrad.adaptation.request import Names
    from stopgrad.explorer.labelling import LabelPage
    from stopgrad.jobs import Data
    from stopgrad.labels.in_memory import LabelsLike

HOST = "127.0.0.1"
_SERVING = "label at {address} (Ctrl-C to stop); each label is saved at once in {labels}"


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


class LabelServer:
    """A page for labelling that is being served. A notebook shows it as a link.

    Attributes:
        address: the URL of the page.
        labels: the table in which each label is saved.
    """

    def __init__(self, address: str, page: "LabelPage", resources: ExitStack) -> None:
        self.address, self.labels = address, page.work.record.path
        self._page, self._resources = page, resources
        atexit.register(self.close)  # this also keeps it serving if the caller drops it

    @property
    def run(self) -> Path:
        """The run that the page uses now."""
        return self._page.work.inputs.run

    def close(self) -> None:
        """Stop the server and its work in the background. The same call of `label` continues that."""
        self._resources.close()
        atexit.unregister(self.close)

    def __enter__(self) -> "LabelServer":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"label at {self.address}; each label is saved at once in {self.labels}"

    def _repr_html_(self) -> str:
        link = f'<a href="{self.address}" target="_blank">{self.address}</a>'
        return f"Label at {link}. Each label is saved at once in <code>{escape(str(self.labels))}</code>."


@names_checked()
def label(
    run: str | Path, data: "Data" = None, *, labels: "LabelsLike" = None, port: int = 0, browser: bool = True,
    device: str = "auto", as_json: bool = False, block: bool = True, quiet: bool = False,
    out: str | Path | None = None, time: str | float | None = None, weights: "Names" = None,
    model: "nn.Module | None" = None, classifier: str | Path | None = None,
) -> LabelServer | None:  # fmt: skip
    """Serve the page for labelling on this machine. Most images are embedded while you label.

    Args:
        run: a run folder, or a folder of images. A run is then adapted to these in the background.
        data: other images than the run's.
        labels: the .csv file of the labels, which need not exist; by default one in the run folder.
        port: 0 chooses a free one.
        browser: whether to open the page.
        device: "auto", "cpu", "cuda" or "mps".
        as_json: whether to print the address and the file as JSON.
        block: whether to print the address and serve until interrupted. Otherwise the server is returned.
        quiet: whether to hide the progress.
        out: for a folder of images, the folder of its run; by default one in ``runs/``.
        time: for a folder of images, as for `adapt`. By default 500 images are adapted to.
        weights: for a folder of images, as for `adapt`.
        model: your own backbone, if the run was trained with one.
        classifier: the saved classifier whose labels and classes the new ones add to, or "none". For other
            images than the run's, the default is the run's.

    Examples:
        >>> page = sg.label("runs/first", labels="labels.csv", block=False)  # doctest: +SKIP
        >>> page.close()  # when you have labelled enough in the browser  # doctest: +SKIP
    """
    with ExitStack() as resources:
        listener = resources.enter_context(_listening(port))
        with display(not quiet):
            with phase("Starting", kept=False):
                from stopgrad.explorer._opening import open_page
                from stopgrad.explorer.app import create_app
            adapting = {"out": out, "time": time, "weights": weights}
            page = open_page(
                run, data, labels, device, adapting, anchored=not block, model=model, classifier=classifier
            )
        resources.callback(page.background.close)
        about = {**page.work.described(), "address": _address(listener), "labels": str(page.work.record.path)}
        app = create_app([page.work.folder], Path("results/ledger"), page.router())
        page.background.start()
        if as_json or block:
            print(to_json(about) if as_json else _SERVING.format(**about), flush=True)
        if block:
            _run(app, listener, browser)
            return None
        resources.enter_context(_in_thread(_server(app, listener, browser), listener))
        return LabelServer(about["address"], page, resources.pop_all())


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
    server = _server(app, listener, open_browser)
    if not _in_event_loop():
        server.run(sockets=[listener])
        return
    with _in_thread(server, listener) as thread:  # Jupyter has its own event loop in this thread
        while thread.is_alive():
            sleep(0.2)


def _server(app: Any, listener: socket.socket, open_browser: bool) -> Any:
    uvicorn = require("uvicorn", "explorer")
    if open_browser:
        threading.Timer(0.3, webbrowser.open, [_address(listener)]).start()
    server = uvicorn.Server(uvicorn.Config(app, log_level="warning", server_header=False))
    # pages that follow a run keep a connection open; this ends it, so that the server can stop
    app.state.ending = lambda: server.should_exit
    return server


@contextmanager
def _in_thread(server: Any, listener: socket.socket) -> Iterator[threading.Thread]:
    thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
    thread.start()
    try:
        yield thread
    finally:
        server.should_exit = True
        thread.join()


def _in_event_loop() -> bool:
    try:
        return asyncio.get_running_loop().is_running()
    except RuntimeError:
        return False
