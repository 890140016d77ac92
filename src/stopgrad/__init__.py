"""stopgrad: pretraining without negative pairs, its collapse, and its theory.

``import stopgrad as sg`` is fast: each name below is imported when it is first used.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from stopgrad._compat import imports as _old_names
from stopgrad.version import VERSION

if TYPE_CHECKING:
    from stopgrad.answers.estimators import Classifier, Regressor
    from stopgrad.collection.classify import classify
    from stopgrad.collection.similar import duplicates, search
    from stopgrad.collection.suggest import suggest
    from stopgrad.data.sources.objects import Images
    from stopgrad.diagnostics.monitor import Monitor
    from stopgrad.diagnostics.preflight import preflight
    from stopgrad.diagnostics.unlabelled import quality
    from stopgrad.explorer.serve import label
    from stopgrad.jobs import adapt, embed, export, load_encoder, pretrain, probe, refit
    from stopgrad.jobs._adapter import Adapter
    from stopgrad.losses import byol_loss, byol_prime_loss, decomposed_loss, isoloss, raft_loss
    from stopgrad.method import Method
    from stopgrad.parts.distances import cosine, euclidean, squared_l2
    from stopgrad.parts.predictors import DirectPred
    from stopgrad.parts.predictors.fixed_point import PairMoments, solve
    from stopgrad.parts.target_modules import EmaTarget
    from stopgrad.postmortem.compare import compare
    from stopgrad.postmortem.diagnose import diagnose

__version__ = VERSION
_old_names.install()

__all__ = [
    "Adapter",
    "Classifier",
    "DirectPred",
    "EmaTarget",
    "Images",
    "Method",
    "Monitor",
    "PairMoments",
    "Regressor",
    "adapt",
    "byol_loss",
    "byol_prime_loss",
    "classify",
    "compare",
    "cosine",
    "decomposed_loss",
    "diagnose",
    "duplicates",
    "embed",
    "euclidean",
    "export",
    "isoloss",
    "label",
    "load_encoder",
    "preflight",
    "pretrain",
    "probe",
    "quality",
    "raft_loss",
    "refit",
    "search",
    "solve",
    "squared_l2",
    "suggest",
]

_HOME = {
    "Adapter": "stopgrad.jobs._adapter",
    "adapt": "stopgrad.jobs",
    "refit": "stopgrad.jobs",
    "pretrain": "stopgrad.jobs",
    "probe": "stopgrad.jobs",
    "embed": "stopgrad.jobs",
    "export": "stopgrad.jobs",
    "load_encoder": "stopgrad.jobs",
    "label": "stopgrad.explorer.serve",
    "suggest": "stopgrad.collection.suggest",
    "classify": "stopgrad.collection.classify",
    "Classifier": "stopgrad.answers.estimators",
    "Regressor": "stopgrad.answers.estimators",
    "search": "stopgrad.collection.similar",
    "duplicates": "stopgrad.collection.similar",
    "diagnose": "stopgrad.postmortem.diagnose",
    "compare": "stopgrad.postmortem.compare",
    "Images": "stopgrad.data.sources.objects",
    "Method": "stopgrad.method",
    "Monitor": "stopgrad.diagnostics.monitor",
    "preflight": "stopgrad.diagnostics.preflight",
    "quality": "stopgrad.diagnostics.unlabelled",
    "DirectPred": "stopgrad.parts.predictors",
    "solve": "stopgrad.parts.predictors.fixed_point",
    "PairMoments": "stopgrad.parts.predictors.fixed_point",
    "EmaTarget": "stopgrad.parts.target_modules",
    "byol_loss": "stopgrad.losses",
    "byol_prime_loss": "stopgrad.losses",
    "decomposed_loss": "stopgrad.losses",
    "isoloss": "stopgrad.losses",
    "raft_loss": "stopgrad.losses",
    "cosine": "stopgrad.parts.distances",
    "squared_l2": "stopgrad.parts.distances",
    "euclidean": "stopgrad.parts.distances",
}


def __getattr__(name: str) -> Any:
    if name not in _HOME:
        raise AttributeError(f"module 'stopgrad' has no attribute '{name}'")
    return getattr(import_module(_HOME[name]), name)


def __dir__() -> list[str]:
    return sorted([*__all__, "__version__"])
