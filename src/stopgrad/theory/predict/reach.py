"""Check whether the theory covers a method and a learning rate."""

from stopgrad.method import Method, Supervised
from stopgrad.parts.distances import Euclidean
from stopgrad.parts.gradient import Exact, StraightThrough
from stopgrad.parts.pairing import CROSS_VIEW
from stopgrad.parts.predictors import Identity, Linear, Mlp, Spectral
from stopgrad.parts.target import Ema, Same
from stopgrad.theory.predict.answers import Beyond, TooFast

# Predictors that the theory covers, with their settings that may have any value
KNOWN: dict[type, tuple[str, ...]] = {
    Identity: (),
    Linear: ("symmetric", "init"),
    Spectral: ("eps", "eps_form", "exponent", "offset", "floor", "solver", "rho", "freq"),
}


def reached(method: Method | Supervised) -> Method:
    """Return the method if the theory covers it, and raise `Beyond` if not."""
    if isinstance(method, Supervised):
        raise Beyond("method: it learns from labels; the theory is of pairs of views")
    for name, wrong in (
        ("predictor", _beyond_predictor(method)),
        ("distance", _beyond_distance(method)),
        ("pairing", _beyond_pairing(method)),
        ("target", _beyond_target(method)),
        ("gradient", _beyond_gradient(method)),
    ):
        if wrong is not None:
            raise Beyond(f"{name}: {wrong}")
    return method


def _beyond_predictor(method: Method) -> str | None:
    predictor = method.predictor
    if isinstance(predictor, Mlp):
        return "an MLP is not linear, and its averages over the data depend on more than X and X'"
    known = next((fields for kind, fields in KNOWN.items() if type(predictor) is kind), None)
    if known is None:
        return f"'{predictor.kind}' is none whose modes are known; those of identity, linear and spectral are"
    for name, setting in type(predictor).model_fields.items():
        if name not in known and getattr(predictor, name) != setting.default:
            return f"{name} = {getattr(predictor, name)!r} is not in the equations of the modes"
    if isinstance(predictor, Spectral) and predictor.rho == "mean":
        return "rho = 'mean' lags further and further behind the network; the modes are of Fhat = E[z z^T]"
    return None


def _beyond_distance(method: Method) -> str | None:
    kind = method.distance.kind
    if isinstance(method.distance, Euclidean):
        return None
    if method.distance.normalises:
        return (
            f"'{kind}' divides by each sample's length, so that its averages do not close in "
            "X and X' (without weight decay it keeps tr(W W^T)); 'euclidean' is what the modes are of"
        )
    return f"'{kind}' is more than a square of a difference; 'euclidean' is what the modes are of"


def _beyond_pairing(method: Method) -> str | None:
    if set(method.pairing) != set(CROSS_VIEW) or len(method.pairing) != len(CROSS_VIEW):
        return f"the modes are of {' + '.join(map(str, CROSS_VIEW))}"
    return None


def _beyond_target(method: Method) -> str | None:
    if isinstance(method.target, Same):
        return None
    if not isinstance(method.target, Ema):
        return f"'{method.target.kind}' is neither the network nor a moving average of its weights"
    if method.target.init != "copy":
        return f"init = '{method.target.init}', and the modes are of a target that starts as the network"
    if method.target.centring is not None:
        return "centring takes the mean from the keys, which is not in the equations of the modes"
    if method.target.schedule != "constant":
        return "fixed points and basins are those of a constant moving average, not of a schedule"
    if method.target.tau == 1:
        return "tau = 1 never moves the target, and learns what a random network does"
    return None


def _beyond_gradient(method: Method) -> str | None:
    if isinstance(method.gradient, Exact) or isinstance(method.predictor, Identity):
        return None
    if not isinstance(method.gradient, StraightThrough):
        return f"the modes are of the exact gradient and of straight-through, not of '{method.gradient.kind}'"
    if not isinstance(method.predictor, Spectral):
        return "'straight-through' gives a learned predictor no gradient; it is of predictors in closed form"
    return None if method.stops_gradient else "'straight-through' is of targets with stop-gradient"


def check_steps(lr: float, fastest: float) -> None:
    """Raise `TooFast` if the steps of SGD are too large for the theory.

    If lr * rate is above 1, a step overshoots, and SGD is no longer close to the flow. Above 2, SGD diverges.
    """
    if lr * fastest > 1:
        raise TooFast(
            f"lr: {lr:g} is too large for the flow to stand for SGD, a mode moves at the rate {fastest:.3g}: "
            f"theory needs lr <= {1 / fastest:.3g}, or data scaled down"
        )
