"""DirectPred: the predictor is set from the spectrum of E[z z^T], and is not learned."""

import numpy as np
import torch

from stopgrad.parts.gradient import Exact
from stopgrad.parts.predictors import Spectral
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
                "DirectPred as the authors' code has it: the largest mode has the same p at any size, and "
                "the Euclidean distance shrinks it at p (p l_s - l_d) + eta (derived here from that code); a "
                "distance that normalises lengths does not feel it."
            )
            self.fallback, self.parts = "eps_form", (("eps_form", "text"),)
        else:
            ends = "l_s p^2 - l_d p + eta = 0" if self.power else "p = (l_d - eta) / l_s"
            self.note = (
                f"DirectPred as the text has it (tian2021, section 4): fixed points at {ends}; the one that "
                "is reached was found by integration."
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
            raise Beyond("target: without stop-gradient, noise and weight decay DirectPred has no known end")
        if self.rule.eps_form == "text":
            return False
        top = float(self.rule.eigenvalues(torch.ones(1, dtype=torch.float64)))
        if (top**self.power * (top * x.l_s - np.abs(x.l_d)) + x.eta > 0).all():
            return True
        raise Beyond(
            f"predictor: its largest eigenvalue is {top:g} at any size, so that a mode with l_d / l_s above "
            "it may grow without end; modes have no fixed points then"
        )

    def settled(self) -> State:
        """Integrate until every mode is at rest or has died, and return the last state. (..., n)"""
        _, path = self.course(lambda now: bool((np.abs(now.w) < np.exp(-FALLEN) * self.w0).all()), looks=2)
        return State(*(row[-1] for row in path))

    def survivors(self) -> np.ndarray:
        """Return which modes survive, from the theorem if it applies, otherwise from integration. (..., n)"""
        if self.certain():
            return np.zeros(self.shape, dtype=bool)
        return np.asarray((np.abs(self.settled().w) > np.exp(-FALLEN) * self.w0) & ~self.swings)

    def ends(self, alive: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
        """Return p and s at the end of the integration. (n,) each"""
        end = self.settled()
        return end.p, np.where(alive, end.w**2, 0.0)
