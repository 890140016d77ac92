"""Gradient flow of the two-layer linear model (tian2021, section 2 and appendix A).

With X = E[x1 x2^T] and X' = E[x1 x1^T] - X of two views, an encoder W, a predictor W_p and a target W_a obey

    W_p' = alpha_p (W_a X - W_p W (X + X')) W^T - eta_p W_p
    W'   = W_p^T (W_a X - W_p W (X + X')) - eta W
    W_a' = beta (W - W_a)        or W_a = W (SimSiam)

Without stop-gradient (W_a = W), W' has the additional term W_p W X - W (X + X'). docs/theory/flow.md has what
follows from these equations exactly, and errors in the paper.

Shapes: X, X' (n1, n1); W, W_a (n2, n1); W_p (n2, n2); N times. All numbers float64.
"""

from stopgrad.theory.flow.config import from_config, run_config
from stopgrad.theory.flow.model import Flow, FlowTrajectory, Spectra, theorem2_matrix, theorem2_rate

__all__ = [
    "Flow",
    "FlowTrajectory",
    "Spectra",
    "from_config",
    "run_config",
    "theorem2_matrix",
    "theorem2_rate",
]
