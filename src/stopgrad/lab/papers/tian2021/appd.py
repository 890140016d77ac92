"""Appendix D of Tian et al. 2021: what a network learns from data that are not isotropic.

Symbols: n1 inputs, n2 outputs, W (n2, n1), W_p (n2, n2), Sigma_d and Sigma_s (n1, n1), rho the eigenvalues of
Sigma_d Sigma_s^{-1} in descending order.
"""

from itertools import combinations

import numpy as np
from scipy.linalg import subspace_angles

from stopgrad.lab.ledger.rows import Row
from stopgrad.lab.ledger.rules import All, Always, HoldsIf
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.page import traces
from stopgrad.lab.papers.tian2021.common import ROUNDING
from stopgrad.theory.figures import style
from stopgrad.theory.flow import Flow
from stopgrad.theory.nonisotropic import (
    additive_scrambling,
    fixed_point,
    growth_rates,
    learnable_modes,
    multiplicative_scrambling,
)

N1, N2, SCRAMBLED = 5, 2, 2


def appendix_d(scrambling: str, draws: int = 4, t_end: float = 500.0, seed: int = 0) -> Result:
    """Appendix D: the network learns the modes of Sigma_d Sigma_s^{-1} with the largest eigenvalues.

    ``scrambling`` is "additive" or "multiplicative", with random matrices that do not commute. Numbers:

    - ``rest``: the largest rate of the flow at the fixed points, for every choice of modes, mixed at random;
    - ``top_growth``: the largest growth rate of a deviation from a choice of the largest modes (weights 8).
      ``other_growth``: the smallest one for any other choice. Scrambled modes have rho = 0. Deviations from
      them do not grow exponentially, so they count as 0, and some starts end there;
    - ``learned``: the share of ``draws`` starts after which the rows of W lie in the span of the largest
      modes (all cosines > 0.999). W is random and small, and W_a = W. W_p is a multiple of I with W_p^2 < W
      W^T, so that it cannot collapse;
    - ``views_error`` and ``views_error_text``: relative distance of the theory's Sigma_s, and of the text's,
      from that of random views;
    - ``product_error``: between Sigma_d Sigma_s^{-1} and the expression for it, Sigma_x (Sigma_x +
      Sigma_n)^{-1} or P_c.
    """
    random = np.random.default_rng(seed)
    sigma_d, sigma_s, numbers = _views(scrambling, random)
    rho, modes = learnable_modes(sigma_d, sigma_s)
    rests: list[float] = []
    top: list[float] = []
    others: list[float] = []
    for chosen in combinations(range(N1), N2):
        W_p, W = fixed_point(sigma_d, sigma_s, chosen, random.standard_normal((N2, N2)))
        rests.append(max(np.abs(rate).max() for rate in _flow(sigma_d, sigma_s, W, W_p).rates(W, W_p, W)))
        growth = growth_rates(*fixed_point(sigma_d, sigma_s, chosen, 8 * np.eye(N2)), sigma_d, sigma_s)
        largest = np.isclose(rho[list(chosen)], rho[:N2]).all()
        (top if largest else others).append(float(growth[0].real))
    kept = modes[rho > rho[N2 - 1] - 1e-9]
    overlaps = []
    for _ in range(draws):
        W = 0.3 * random.standard_normal((N2, N1))
        W_p = np.linalg.svd(W)[1][-1] / 2 * np.eye(N2)
        end = _flow(sigma_d, sigma_s, W, W_p).trajectory([0.0, t_end], rtol=1e-8)
        overlaps.append(float(np.cos(subspace_angles(end.W[-1].T, kept.T)).min()))
    numbers |= {
        "rest": float(max(rests)),
        "top_growth": max(top),
        "other_growth": min(others),
        "learned": float(np.mean(np.array(overlaps) > 0.999)),
    }
    return Result(numbers, {"rho": rho.tolist(), "overlap": overlaps})


def _flow(sigma_d: np.ndarray, sigma_s: np.ndarray, W: np.ndarray, W_p: np.ndarray) -> Flow:
    return Flow(sigma_d, sigma_s - sigma_d, W, W_p, eta=0.0, target="same")


def _views(
    scrambling: str, random: np.random.Generator, count: int = 200_000
) -> tuple[np.ndarray, np.ndarray, dict[str, float]]:
    """Return Sigma_d and Sigma_s of random data, and the errors of both and of their quotient."""
    A, B = random.standard_normal((2, N1, N1))
    sigma_x, sigma_n = (part @ part.T / N1 + 0.2 * np.eye(N1) for part in (A, B))
    sigma_x, sigma_n = (sigma_x + sigma_x.T) / 2, (sigma_n + sigma_n.T) / 2
    x = random.multivariate_normal(np.zeros(N1), sigma_x, count)
    if scrambling == "additive":
        sigma_d, sigma_s = additive_scrambling(sigma_x, sigma_n)
        views = x + random.multivariate_normal(np.zeros(N1), sigma_n, count)
        text, product = sigma_x + sigma_n, sigma_x @ np.linalg.inv(sigma_x + sigma_n)
    else:
        u = np.linalg.qr(random.standard_normal((N1, SCRAMBLED)))[0]
        sigma_d, sigma_s = multiplicative_scrambling(sigma_x, u)
        text, product = sigma_x, np.eye(N1) - u @ u.T
        turned = np.einsum("bkl,bl->bk", random.standard_normal((count, SCRAMBLED, SCRAMBLED)), x @ u)
        views = x @ product + turned @ u.T
    drawn = views.T @ views / count

    def apart(guess: np.ndarray) -> float:
        return float(np.linalg.norm(guess - drawn) / np.linalg.norm(drawn))

    quotient = sigma_d @ np.linalg.inv(sigma_s)
    return sigma_d, sigma_s, {
        "views_error": apart(sigma_s),
        "views_error_text": apart(text),
        "product_error": float(np.abs(quotient - product).max()),
    }  # fmt: skip


def draw(row: Row) -> style.Sketch:
    """Draw the eigenvalues of the modes, and how well the learned rows match the largest modes."""
    figure = style.sketch(
        "What a network learns from data that are not isotropic",
        "Left: the eigenvalues of Σ_d Σ_s⁻¹. Right: the cosine between the learned rows of W and the largest "
        "modes, for each start. It is 1 if they span the same space.",
        panels=["modes", "starts"],
        height=260,
        gap=0.12,
    )
    for col, name in ((1, "rho"), (2, "overlap")):
        for arm, colour in traces.colours(row.arms).items():
            for series in row.series(arm):
                places = list(range(1, len(series[name]) + 1))
                style.dots(figure, places, series[name], arm, {"color": colour, "size": 7}, col=col)
        figure.update_xaxes(dtick=1, row=1, col=col)
    style.axes(figure, "mode", "ρ, eigenvalue", col=1)
    style.axes(figure, "start", "cosine", col=2)
    return figure


_MODES = (
    *(Always(arm, "rest", high=1e-10) for arm in ("additive", "multiplicative")),
    *(Always(arm, "top_growth", high=1e-9) for arm in ("additive", "multiplicative")),
    Always("additive", "other_growth", low=1e-3),
    Always("additive", "learned", low=1.0),
    Always("additive", "product_error", high=ROUNDING),
    Always("additive", "views_error", high=0.05),
)

APPD = Experiment(
    id="tian2021-appd",
    section="appendix D.1 and D.2, Eq. 103",
    title="What a network learns from data that are not isotropic",
    claim="Rows of W end in the span of the left eigenvectors of Sigma_d Sigma_s^-1 with the largest "
    "eigenvalues: those of Sigma_x (Sigma_x + Sigma_n)^-1 under additive scrambling, of P_c under "
    "multiplicative.",
    function=appendix_d,
    picture=draw,
    arms=(
        Arm("additive", {"scrambling": "additive"}),
        Arm("multiplicative", {"scrambling": "multiplicative"}),
    ),
    rule=HoldsIf(
        "under multiplicative scrambling Sigma_s = P_c Sigma_x P_c + tr(U^T Sigma_x U) U U^T, not Sigma_x; a "
        "few starts may end in scrambled modes, which last as their eigenvalue is 0",
        All(
            *_MODES,
            Always("multiplicative", "learned", low=1.0),
            Always("multiplicative", "views_error_text", high=0.05),
        ),
        All(
            *_MODES,
            Always("multiplicative", "learned", low=0.75),
            Always("multiplicative", "views_error", high=0.05),
            Always("multiplicative", "product_error", high=ROUNDING),
        ),
    ),
)
