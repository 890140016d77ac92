"""Which vectors the loss compares: weighted (query, key) pairs of nodes.

A node is a letter and a view: ``z1`` is the online projection of view 1, ``p1`` the predictor's output for
it, ``t1`` the target's projection. Functions of nodes are nodes too: ``sg(z1)`` is z1 with a stop-gradient,
``p(t1)`` the predictor's output for t1, and ``inv(p1)`` the output of the inverse predictor, a second network
of the same shape as the predictor.
"""

import re
from collections.abc import Sequence
from typing import Annotated, NamedTuple

from pydantic import AfterValidator
from torch.compiler import is_compiling

from stopgrad._utils.frozen import Frozen

_NODE = re.compile(r"((?:(?:sg|p|inv)\()*)([zpt])([1-9])(\)*)")


class Node(NamedTuple):
    """A parsed node: ``functions`` (outermost first), ``letter`` (z, p or t) and ``view`` (from 1)."""

    functions: tuple[str, ...]
    letter: str
    view: int

    @classmethod
    def read(cls, text: str) -> "Node":
        """Parse a text such as ``sg(inv(p2))``.

        Raises:
            ValueError: if the text is not a node.
        """
        # the compiler cannot follow a regular expression, and it sees only texts that `Pair` has checked
        if not is_compiling() and not _is_node(text):
            raise ValueError(
                "a node is z, p or t and a view, such as 'p1', or sg(), p() or inv() of one, such as 'p(t2)'"
            )
        parts = text.rstrip(")").split("(")
        return cls(tuple(parts[:-1]), parts[-1][0], int(parts[-1][1]))

    def at(self, view: int) -> "Node":
        """Return the same node of another view."""
        return Node(self.functions, self.letter, view)

    def __str__(self) -> str:
        return "(".join([*self.functions, f"{self.letter}{self.view}"]) + ")" * len(self.functions)


def _is_node(text: str) -> bool:
    match = _NODE.fullmatch(text)
    return match is not None and match[1].count("(") == len(match[4])


def _checked(text: str) -> str:
    return str(Node.read(text))


NodeName = Annotated[str, AfterValidator(_checked)]


class Pair(Frozen):
    """One term of the loss: weight * distance(query, key)."""

    query: NodeName
    """The vector that learns, such as p1, the prediction from view 1. See `stopgrad.methods.pairing`."""
    key: NodeName
    """The vector that the query is compared with, such as t2, the target of view 2."""
    weight: float = 0.5
    """How much the pair counts in the loss."""

    def __str__(self) -> str:
        return f"{self.weight:g} d({self.query}, {self.key})"


def as_sum(pairs: Sequence[Pair]) -> str:
    """Return the pairs as a formula.

    >>> as_sum(raft_pairs(1, 2))
    '1 d(p1, p2) - 1 d(p1, t1) - 1 d(p2, t2)'
    """
    first, *others = pairs
    signed = (f"{'-' if pair.weight < 0 else '+'} {pair.but(weight=abs(pair.weight))}" for pair in others)
    return " ".join([str(first), *signed])


def both_ways(query: str, key: str, weight: float = 0.5) -> tuple[Pair, Pair]:
    """Return a pair of views 1 and 2, and the same pair with the views exchanged.

    >>> [str(pair) for pair in both_ways("p1", "t2")]
    ['0.5 d(p1, t2)', '0.5 d(p2, t1)']
    """
    swap = str.maketrans("12", "21")
    return (
        Pair(query=query, key=key, weight=weight),
        Pair(query=query.translate(swap), key=key.translate(swap), weight=weight),
    )


CROSS_VIEW = both_ways("p1", "t2")
"""Each prediction and the other view's target: SimSiam, BYOL and most others."""

SAME_VIEW = (Pair(query="p1", key="t1", weight=1),)
"""Each prediction and the target of the same view, for the hidden patches of a mask: I-JEPA."""

MIRROR = both_ways("z1", "p(t2)")
"""Gradient through the path without the predictor (Zhang et al. 2022, Fig. 1c, Algorithm 2)."""

SYMMETRIC = both_ways("p1", "sg(p2)")
"""The predictor on both paths (Zhang et al. 2022, Fig. 2b, Algorithm 3)."""

INVERSE = (
    *both_ways("p(t1)", "t2"),
    *both_ways("inv(sg(p1))", "t1"),
    *both_ways("p1", "sg(inv(p2))"),
)
"""One loss each for predictor, inverse predictor and encoder (Zhang et al. 2022, Fig. 2c, Algorithm 4).

The paper's third loss lacks the 1/2 before its second half; here both halves have the same weight.
"""


def raft_pairs(a: float, b: float) -> tuple[Pair, ...]:
    """Return the pairs of a L_align - b L_cross: towards the other view, away from the same view's teacher.

    With b < 0 it is BYOL' (towards the teacher). Source: Shi et al. (RAFT), Eqs. 6 and 8.
    """
    return (Pair(query="p1", key="p2", weight=a), *both_ways("p1", "t1", -b / 2))
