"""The command line: flags and printing. It imports torch only once a command needs it."""

import atexit
import logging
import os
import signal
import sys
from contextlib import suppress
from typing import Annotated, Any

import typer

from stopgrad._utils.shell import escape_unprintable, expanded
from stopgrad.cli import (
    adapt,
    cite,
    classify,
    compare,
    diagnose,
    duplicates,
    embed,
    explore,
    export,
    finetune,
    label,
    methods,
    pretrain,
    probe,
    profile,
    refit,
    reproduce,
    search,
    selftest,
    settings,
    sweep,
    theory,
)
from stopgrad.cli.overview import INTRODUCTION, CommandsByTask
from stopgrad.cli.urls import check_urls
from stopgrad.errors import PeerLost, UsageError
from stopgrad.version import VERSION

app = typer.Typer(
    add_completion=False,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,
    cls=CommandsByTask,
    help=INTRODUCTION,
)
for command in (
    adapt, refit, finetune, label, classify, profile, search, duplicates, pretrain, sweep, probe, embed,
    export, compare, diagnose, selftest, methods, cite, settings, reproduce, explore,
):  # fmt: skip
    app.add_typer(command.app)
app.add_typer(theory.app, name="theory")


@app.callback(invoke_without_command=True)
def _start(
    context: typer.Context,
    version: Annotated[bool, typer.Option("--version", help="Print the version and exit.")] = False,
) -> None:
    if version:
        print(f"stopgrad {VERSION}")
        raise typer.Exit
    if context.invoked_subcommand is None:
        print(context.get_help())


def program() -> None:
    """Run `main` as a process of its own, and end it without Python's last step.

    That step takes all modules apart, which needs seconds after torch was imported. Threads are still joined,
    and what libraries have registered with `atexit` still runs.
    """
    statuses: list[int] = []
    atexit.register(_end_process, statuses)  # it is registered first, so it runs last
    try:
        main()
    except SystemExit as end:
        if isinstance(end.code, int):
            statuses.append(end.code)
        raise


def _end_process(statuses: list[int]) -> None:
    if not statuses:  # after a traceback
        return
    logging.shutdown()
    with suppress(OSError, ValueError, AttributeError):  # Python itself then deals with the stream
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(statuses[0])


def main() -> None:
    """Run the command line. Exit status: 0 for success, 1 for a failed run or check, 2 for bad input."""
    escape_unprintable()
    try:
        words = sys.argv[1:]
        check_urls(words)
        if words[:1] != ["classify"] and sum(word.partition("=")[0] == "--labels" for word in words) > 1:
            raise UsageError("--labels: give one table; stopgrad classify compares those of two people")
        # on Windows, typer would also expand the pattern of shards in --data-dir
        status = app(
            expanded(words, wildcards=words[:1] in (["compare"], ["explore"])), standalone_mode=False
        )
    except _BAD_COMMAND_LINE as error:
        _fail(error.format_message())
    except UsageError as error:
        _fail(str(error))
    except OSError as error:
        if error.errno is None and error.filename is None:  # raised by a library, not by the system
            raise
        _fail(f"{error.filename2 or error.filename or 'cannot go on'}: {error.strerror}")
    except PeerLost as error:
        print(f"stopgrad: {error}", file=sys.stderr)
        sys.exit(1)
    except (typer.Abort, KeyboardInterrupt):
        sys.exit(128 + signal.SIGINT)
    except (RuntimeError, MemoryError) as error:
        from stopgrad._utils.devices import is_out_of_memory

        if is_out_of_memory(error):
            _fail("out of memory; close other programs, or choose a smaller network or smaller images", 1)
        # Interrupted cannot be imported here without torch
        number = getattr(error, "signal_number", None)
        if number is None:
            raise
        print(f"stopgrad: {error}; add --resume to continue", file=sys.stderr)
        sys.exit(128 + number)
    sys.exit(status if isinstance(status, int) else 0)


# typer has its own copy of click and does not export this class
_BAD_COMMAND_LINE: Any = typer.BadParameter.__base__


def _fail(message: str, status: int = 2) -> None:
    print(f"stopgrad: {' '.join(message.split())}", file=sys.stderr)
    sys.exit(status)
