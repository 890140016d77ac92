"""DirectPred: the predictor is set from the spectrum of E[z z^T], and is not learned."""

from functools import cached_property

import numpy as np
import torch

from stopgrad.methods.gradient import Exact
from stopgrad.methods.predictors import Spectral
from stopgrad.theory.predict.answers import Beyond
from stopgrad.theory.predict.certain import Unstopped
from stopgrad.theory.predict.mode_equations import ModeEquations, ModeInputs, State

# A mode of DirectPred has died if w has fallen by the factor e^FALLEN
FALLEN = 100.0


class DirectPredEquations(ModeEquations):
    """DirectPred. Its modes are coupled, because the predictor depends on the largest one."""

    fallback = "eta"
    coupled = True

    def __init__(self, inputs: ModeInputs):
        super().__init__(inputs)
        rule = inputs.method.predictor
        assert isinstance(rule, Spectral)
        self.rule = rule
        self.power = 1 if isinstance(inputs.method.gradient, Exact) else 0
        if not inputs.stops:
            self.note, self.fallback, self.parts = Unstopped.note, "stop_gradient", Unstopped.parts
        elif rule.eps_form == "code":
            self.note = (
                "DirectPred as in the authors' code: p of the largest mode does not depend on its size. So "
                "the Euclidean distance shrinks this mode at the rate p (p l_s - l_d) + eta. We derived this "
                "from the code. A distance that normalises the vectors does not have this problem."
            )
            self.fallback, self.parts = "eps_form", (("eps_form", "text"),)
        else:
            ends = "l_s p^2 - l_d p + eta = 0" if self.power else "p = (l_d - eta) / l_s"
            self.note = (
                f"DirectPred as in the paper's text (tian2021, section 4): the fixed points are at {ends}. "
                "The equations were solved to find which one is reached."
            )
            self.numbers = ("eta", "s0")

    @property
    def rate(self) -> float | None:
        """The rate of Theorem 2; None with stop-gradient."""
        x = self.x
        return None if x.stops else float((x.l_s - np.abs(x.l_d)).min() + x.eta)

    def eigenvalues(self, w: np.ndarray) -> np.ndarray:
        """Return the predictor's eigenvalues for f = l_s w^2. (..., n)"""
        return self.rule.eigenvalues(torch.from_numpy(self.x.l_s * w**2)).numpy()

    def certain(self) -> bool:
        """Return whether a theorem proves that every mode dies; raise `Beyond` if the end is unknown."""
        x = self.x
        if self.rate is not None:
            if self.rate > 0:
                return True
            raise Beyond("target: the theory of DirectPred needs stop-gradient, noise or weight decay")
        if self.rule.eps_form == "text":
            return False
        top = float(self.rule.eigenvalues(torch.ones(1, dtype=torch.float64)))
        if (top**self.power * (top * x.l_s - np.abs(x.l_d)) + x.eta > 0).all():
            return True
        raise Beyond(
            f"predictor: its largest eigenvalue is always {top:g}. A mode with a larger l_d / l_s may grow "
            "without limit, so the theory cannot say where it ends"
        )

    @cached_property
    def settled(self) -> State:
        """The state in which every mode is at rest or has died, by integration. (..., n)"""
        _, path = self.course(lambda now: bool((np.abs(now.w) < np.exp(-FALLEN) * self.w0).all()), looks=2)
        return State(*(row[-1] for row in path))

    def survivors(self) -> np.ndarray:
        """Return which modes survive, from the theorem if it applies, otherwise from integration. (..., n)"""
        if self.certain():
            return np.zeros(self.shape, dtype=bool)
        return np.asarray((np.abs(self.settled.w) > np.exp(-FALLEN) * self.w0) & ~self.swings)

    def ends(self, alive: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """Return p and s at the end of the integration. (n,) each"""
        end = self.settled
        return end.p, np.where(alive, end.w**2, 0.0)
