"""The flags and the tables that `probe` and `sweep` share, since both score encoders."""

from collections.abc import Sequence
from typing import Annotated, Any

import typer
from typer.core import TyperCommand

FewLabels = Annotated[
    list[str] | None,
    typer.Option(
        metavar="N|P%...", help="Also fit linear probes with N labels a class, or P % of all. List several."
    ),
]
Folds = Annotated[
    int | None,
    typer.Option(
        metavar="K",
        help="Also score all labelled images, over K folds. Default: 5 if fewer than 200 test images were "
        "drawn. 0: never.",
    ),
]
Transfer = Annotated[
    list[str] | None,
    typer.Option(metavar="DATA...", help="Also score on these labelled folders or data sets. List several."),
]
LISTS = ("--method", "--few-labels", "--transfer")


class Several(TyperCommand):
    """Reads ``--method a b`` as ``--method a --method b``, and so the other `LISTS`."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        """Repeat the flag before each further value."""
        words: list[str] = []
        for word in args:
            flags = [*words[-2:-1], *(last.partition("=")[0] for last in words[-1:] if "=" in last)]
            listed = [flag for flag in flags if flag in LISTS and not word.startswith("-")]
            words += [*listed[:1], word]
        return super().parse_args(ctx, words)


def aligned(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return rows of cells as lines of text, whose columns begin below each other."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in rows]
