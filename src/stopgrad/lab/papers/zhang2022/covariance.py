"""The covariance of z during training, for Figs. 6 and 8 of Zhang et al. 2022."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from stopgrad.lab.ledger.spec import Result
from stopgrad.methods.distances import Decorrelation


def correlation(
    method: str,
    seed: int,
    temperature: float | None = None,
    probe: bool = False,
    changes: Mapping[str, Any] | None = None,
    folder: Path | None = None,
) -> Result:
    """Train a method with final batch normalisation, and measure the covariance of z after every epoch.

    The measure is the `Decorrelation` loss of two views. It standardises the dimensions of z first, so that
    shrinking z does not lower it.

    ``temperature`` is that of InfoNCE. ``changes`` are settings of the run.

    Numbers: the final ``covariance``; ``fall``, 1 minus its ratio to the largest value after an epoch;
    ``linear_probe`` if ``probe`` is set. Series: the covariance before training and after each epoch.
    """
    from stopgrad.lab.ledger.stages import Stages
    from stopgrad.lab.ledger.training import Training

    own = {} if temperature is None else {"distance": {"kind": "infonce", "temperature": temperature}}
    training = Training.of(method, "plain", seed, {**(changes or {}), **own}, folder)
    epochs, measure = training.settings.epochs, Decorrelation(normalise="batch")

    def after(more_epochs: int) -> float:
        for _ in training.train(more_epochs):
            pass
        v = training.vectors()
        return float(measure(v.z1, v.z2))

    stages = Stages(folder, training.trainer)
    trace = [stages.run(after, 0)]
    trace += [stages.run(after, 1) for _ in range(epochs)]
    numbers = {"covariance": trace[-1], "fall": 1 - trace[-1] / max(trace[1:])}
    if probe:
        numbers["linear_probe"] = training.probe()
    return Result(numbers, {"epoch": list(range(epochs + 1)), "covariance": trace})
