"""What the target has taught in a step, beside its vectors: prototypes, tokens or neighbours."""

from typing import Any

import torch

from stopgrad.diagnostics.choices import Choices
from stopgrad.methods.method import Learner, Nodes, SiameseLearner
from stopgrad.methods.own import own_code

CHOOSING = ("cross-entropy", "neighbours")
"""The kinds of our distances that choose prototypes or neighbours."""


@torch.no_grad()
def taught(learner: Learner, nodes: Nodes) -> dict[str, Any]:
    """Return these as arguments of `Monitor.step`. All processes must call it together.

    Our distances are called once more, since a replayed step runs no Python. A user's loss may change its
    state when it is called, so it has noted its choices during the step.
    """
    if not isinstance(learner, SiameseLearner):
        return {}
    found: dict[str, Any] = {}
    if nodes.tokens is not None:
        found |= {"tokens": nodes.tokens.t[0], "positions": nodes.tokens.positions[0]}
    if learner.method.distance.kind in CHOOSING:
        distance = learner.method.distance if learner.distance is None else learner.distance.current
        with Choices() as choices:
            distance(nodes.t[0], nodes.t[0])
        found |= choices.found
    for part in own_code(learner):
        found |= part.choices
    return found
