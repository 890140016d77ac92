"""Tables of text as Markdown and as LaTeX."""

import re
from collections.abc import Sequence


def markdown(rows: Sequence[Sequence[str]], texts: int) -> str:
    r"""Return a heading and rows as a table. The first ``texts`` columns hold text, the others numbers.

    >>> print(markdown([["method", "kNN"], ["a|b", "1 ± 2"]], 1), end="")
    | method | kNN |
    |---|---:|
    | a\|b | 1 ± 2 |
    """
    head, *body = (f"| {' | '.join(map(_escaped, row))} |\n" for row in rows)
    return "".join([head, "|---" * texts + "|---:" * (len(rows[0]) - texts) + "|\n", *body])


def latex(rows: Sequence[Sequence[str]], texts: int) -> str:
    """Return the same as `markdown` as a ``tabular`` with the rules of booktabs."""
    head, *body = (
        " & ".join(_in_latex(cell, is_text=not at or column < texts) for column, cell in enumerate(row))
        + r" \\"
        for at, row in enumerate(rows)
    )
    begin = r"\begin{tabular}{" + "l" * texts + "r" * (len(rows[0]) - texts) + "}"
    return "\n".join([begin, r"\toprule", head, r"\midrule", *body, r"\bottomrule", r"\end{tabular}", ""])


_LATEX = str.maketrans(
    {sign: f"\\{sign}" for sign in "&%$#_{}"}
    | {"\\": r"\textbackslash{}", "~": r"\textasciitilde{}", "^": r"\textasciicircum{}", "|": r"\textbar{}"}
    | {"<": r"\textless{}", ">": r"\textgreater{}", "[": "{[}", "*": "{*}", "\n": " "}
)


def as_latex(text: str) -> str:
    """Escape what LaTeX would interpret."""
    return text.translate(_LATEX)


def _in_latex(cell: str, is_text: bool) -> str:
    if cell == "-":
        return "--"
    return as_latex(cell) if is_text or " of " in cell else "$" + cell.replace("±", r"\pm") + "$"


def _escaped(text: str) -> str:
    """Escape what Markdown would interpret. An underscore within a word means nothing."""
    return re.sub(r"[\\|*`<\[$~&]|(?<![^\W_])_|_(?![^\W_])", r"\\\g<0>", " ".join(text.split()))


def paragraphs(sentences: Sequence[str]) -> str:
    """Return sentences as Markdown, each on its own."""
    return "\n\n".join(map(_escaped, sentences)) + "\n"
