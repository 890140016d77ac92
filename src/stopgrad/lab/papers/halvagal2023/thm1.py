"""Theorem 1 of Halvagal et al. 2023: every mode moves on its own under the Euclidean loss."""

import numpy as np

from stopgrad.lab.ledger.rules import All, Always, DecisionRule, HoldsIf
from stopgrad.lab.ledger.schema import Arm, Experiment
from stopgrad.lab.ledger.spec import Result
from stopgrad.lab.papers.halvagal2023.common import (
    PLAIN_AND_ISO,
    ROUNDING,
    SMALL,
    M,
    N,
    apart,
    draw_rates,
    pair_rates,
    rates,
    views,
)


def theorem1(q: float = 0.0, k: float = 0.01, seed: int = 0) -> Result:
    """Theorem 1, Eqs. 8, 9: under the Euclidean loss mode m moves by lam_m (1 - lam_m) zhat_m, on its own.

    Also the Euclidean IsoLoss (C.4.1): the same without the factor lam_m.

    Numbers, where errors are relative to the largest expected rate:

    - ``pair_error``: error of Eq. 8 for the gradient of a pair.
    - ``equation_error``: error of Eq. 9 for the expected rates of a linear network.
    - ``corrected_error``, ``isoloss_error``: error of lam (1 - (1 + q) lam) zhat, and of the same over lam
      for the IsoLoss.
    - ``coupling``: how much the weights of other modes change a mode's rate, relative to it.
    - ``ratio``, ``isoloss_ratio``: relative rate of the fastest mode over that of the slowest, for small
      eigenvalues.
    """
    random = np.random.default_rng(seed)
    x1, x2 = views(random, q, k)
    s = random.uniform(0.2, 1.8, M)
    zhat = np.sqrt(s)[:, None] * np.linalg.qr(random.standard_normal((N, M)))[0].T
    own, corrected = (s * (1 - factor * s) for factor in (1.0, 1 + q))
    found, iso = (rates(zhat, s, x1, x2, "euclidean", variant) for variant in PLAIN_AND_ISO)
    z1, z2 = random.standard_normal((2, 6, M))
    other = zhat.copy()
    other[1:] *= 1.3
    numbers = {
        "pair_error": apart(pair_rates(z1, z2, s, "euclidean", "plain"), s * (z2 - s * z1)),
        "equation_error": apart(found, own[:, None] * zhat),
        "corrected_error": apart(found, corrected[:, None] * zhat),
        "isoloss_error": apart(iso, (corrected / s)[:, None] * zhat),
        "coupling": apart(rates(other, s, x1, x2, "euclidean", "plain")[:1], found[:1]),
    }
    small = np.geomspace(*SMALL, M)
    start = np.sqrt(small)[:, None] * np.linalg.qr(random.standard_normal((N, M)))[0].T
    plain, isotropic = (
        (start * rates(start, small, x1, x2, "euclidean", variant)).sum(axis=1) / small
        for variant in PLAIN_AND_ISO
    )
    numbers["ratio"] = float(plain.max() / plain.min())
    numbers["isoloss_ratio"] = float(isotropic.max() / isotropic.min())
    return Result(numbers, {"s": small.tolist(), "plain": plain.tolist(), "isoloss": isotropic.tolist()})


def _exact_rates(arm: str) -> tuple[DecisionRule, ...]:
    """Return rules for what Theorem 1 and C.4.1 claim besides Eq. 9."""
    return (
        Always(arm, "pair_error", high=ROUNDING),
        Always(arm, "coupling", high=ROUNDING),
        Always(arm, "isoloss_error", high=ROUNDING),
        # the modes' eigenvalues span a factor of 100
        Always(arm, "ratio", low=50),
        Always(arm, "isoloss_ratio", high=1.25),
    )


THM1 = Experiment(
    id="halvagal2023-thm1",
    section="appendix B, Theorem 1, Eqs. 8 and 9; appendix C.4.1",
    title="Modes under the Euclidean loss, plain and IsoLoss",
    claim="In a linear network with Gaussian inputs, mode m moves by lam_m (1 - lam_m) z_m on average, "
    "independently of the other modes. IsoLoss removes the factor lam_m, so that small modes grow at equal "
    "rates.",
    function=theorem1,
    picture=draw_rates,
    arms=(Arm("clean query", {"q": 0.0, "k": 0.2}), Arm("both views noisy", {"q": 0.2, "k": 0.2})),
    rule=HoldsIf(
        "the view with the predictor is clean; noise of variance q on it makes the rate lam (1 - (1 + q) "
        "lam) z",
        All(
            *(Always(arm, "equation_error", high=ROUNDING) for arm in ("clean query", "both views noisy")),
            *_exact_rates("clean query"),
            *_exact_rates("both views noisy"),
        ),
        All(
            Always("clean query", "equation_error", high=ROUNDING),
            Always("both views noisy", "corrected_error", high=ROUNDING),
            *_exact_rates("clean query"),
            *_exact_rates("both views noisy"),
        ),
    ),
)
