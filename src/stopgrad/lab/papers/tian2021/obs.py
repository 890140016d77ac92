"""Observations 1 to 10 of Tian et al. 2021: the signs of the effects of alpha_p, eta and beta."""

from typing import Any

import numpy as np
from scipy.optimize import brentq

from stopgrad.lab.ledger.rules import All, Always, HoldsIf
from stopgrad.lab.ledger.schema import Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.tian2021.common import arrival
from stopgrad.theory import modes as of_mode
from stopgrad.theory.basins import collapses
from stopgrad.theory.fixed_points import roots
from stopgrad.theory.modes import Modes


def observations(sigma2: float = 0.0009) -> Result:
    """Observations 1-10 of section 3.2 and Table 4, each as one number whose sign is the claim, and Eq. 17.

    sigma2 is that of Fig. 5. Numbers, positive if the observation is right:
    ``obs1``: share of starts that collapse at alpha_p 1/4, minus that at 4 (eta = 0, tau = 1);
    ``obs2``: growth of s from one start at alpha_p 1, minus that at 100;
    ``obs3``: final distance in s of two starts with different c at eta = 0, minus that at eta = 0.02;
    ``obs4``: p- at eta 0.10, minus that at 0.05;
    ``obs5``: share of starts that collapse beyond the threshold of eta, minus 1/2;
    ``obs6_on`` and ``obs6_off``: change of k from alpha_p 1 to 4, on the parabola and off it;
    ``obs7``: change of the smallest k from eta 0.04 to 0.12 (tau = 1, from p = 0.3 on the parabola);
    ``obs8``: change of the smallest k from beta 0.4 to 0.1 (tau starts at 0);
    ``obs9``: how much later p comes within 5 % of its final value at beta 0.1;
    ``obs10``: p- at tau 0.7, minus that at tau 1.
    Eq. 17: ``eq17_error``, the difference between k and (alpha_p kappa s + eta) / 2 - Delta; ``window``, the
    smallest eta kappa / tau^2 with k > 0 on the whole parabola; ``window_error``, its distance from 1/9.
    """
    kappa = 1 + sigma2
    p, s = (grid.ravel() for grid in np.meshgrid(np.linspace(-1, 1.5, 41), np.linspace(0.013, 1.507, 41)))

    def lost(alpha_p: float, eta: float) -> float:
        starts = Modes(p, s, alpha_p=alpha_p, eta=eta, sigma2=sigma2, fixed_tau=1.0)
        return float(collapses(starts).double().mean())

    def course(eta: float, **target: float) -> tuple[float, float]:
        """Return the smallest k, and the time after which p stays within 5 % of its final value."""
        path = Modes(0.3, 0.09, eta=eta, sigma2=sigma2, **target).trajectory(np.linspace(0, 150, 1501))
        return path.k.min().item(), arrival(path)

    def k(alpha_p: Any, p: Any, s: Any) -> Any:
        return of_mode.alignment(p, s, 1.0, alpha_p, 0.04, sigma2)

    def near(eta: float, tau: float) -> float:
        return roots(eta, sigma2, tau)[0].item()

    p0, s0 = [0.1, 0.1, 0.3, 0.3, 0.3, 0.3], [0.05, 0.05, 0.3, 0.6, 0.3, 0.6]
    ends = Modes(
        p0, s0, alpha_p=[1, 100, 1, 1, 1, 1], eta=[0, 0, 0, 0, 0.02, 0.02], sigma2=sigma2, fixed_tau=1.0
    )
    end = ends.final(800.0).s.tolist()
    (k_weak, _), (k_strong, _) = course(0.04, fixed_tau=1.0), course(0.12, fixed_tau=1.0)
    (k_fast, early), (k_slow, late) = course(0.04, beta=0.4), course(0.04, beta=0.1)
    q = np.linspace(0.01, 1, 100)
    delta = p * (1 - kappa * p) - 0.04
    on = np.linspace(0, 1, 20_001)  # p on the parabola
    window = brentq(lambda r: of_mode.alignment(on, on**2, 1.0, 1.0, r / kappa, sigma2).min(), 0.0, 1.0)
    numbers = {
        "obs1": lost(0.25, 0.0) - lost(4.0, 0.0),
        "obs2": end[0] - end[1],
        "obs3": abs(end[2] - end[3]) - abs(end[4] - end[5]),
        "obs4": near(0.10, 1.0) - near(0.05, 1.0),
        "obs5": lost(1.0, 1.01 / (4 * kappa)) - 0.5,
        "obs6_on": float(np.abs(k(4.0, q, q**2 / 4) - k(1.0, q, q**2)).max()),
        "obs6_off": float((k(4.0, q, q**2) - k(1.0, q, q**2)).min()),
        "obs7": k_strong - k_weak,
        "obs8": k_slow - k_fast,
        "obs9": late - early,
        "obs10": near(0.05, 0.7) - near(0.05, 1.0),
        "eq17_error": float(np.abs(k(2.0, p, s) - (kappa * s + 0.02 - delta)).max()),
        "window": window,
        "window_error": abs(window - 1 / 9),
    }
    return Result(numbers)


SIGNS = tuple(f"obs{number}" for number in (1, 2, 3, 4, 5, 7, 8, 9, 10))

OBS = Experiment(
    id="tian2021-obs",
    section="section 3.2, Observations 1-10, Eq. 17, Table 4",
    title="Signs of the effects of alpha_p, eta and beta",
    claim="Each hyper-parameter changes collapse and alignment in the direction that the observations state. "
    "Eq. 17 is the same as k > 0.",
    function=observations,
    rule=HoldsIf(
        "Observation 6, a larger alpha_p helps alignment, holds off the parabola: on it alpha_p cancels",
        All(*(Always("all", sign, low=1e-6) for sign in (*SIGNS, "obs6_on", "obs6_off"))),
        All(
            *(Always("all", sign, low=1e-6) for sign in (*SIGNS, "obs6_off")),
            Always("all", "obs6_on", high=1e-12),
            Always("all", "eq17_error", high=1e-12),
            Always("all", "window_error", high=1e-6),
        ),
    ),
)
