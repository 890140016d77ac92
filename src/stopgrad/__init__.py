"""stopgrad: pretraining without negative pairs, its collapse, and its theory.

``import stopgrad as sg`` is fast: each name below is imported when it is first used.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from stopgrad.migrations import pickles as _pickles
from stopgrad.version import VERSION

if TYPE_CHECKING:
    from stopgrad.classifiers.estimators import Classifier, Regressor
    from stopgrad.data.sources.objects import Images
    from stopgrad.diagnostics.monitor import Monitor
    from stopgrad.diagnostics.preflight import preflight
    from stopgrad.diagnostics.unlabelled import quality
    from stopgrad.evaluation.online_probe import OnlineProbe
    from stopgrad.explorer.serve import label
    from stopgrad.jobs import adapt, embed, export, finetune, load_encoder, pretrain, probe, refit
    from stopgrad.jobs._adapter import Adapter
    from stopgrad.jobs.classifying.classify import classify
    from stopgrad.jobs.duplicates.duplicates import duplicates
    from stopgrad.jobs.labelling.suggest import suggest
    from stopgrad.jobs.searching import search
    from stopgrad.methods.distances import cosine, euclidean, squared_l2
    from stopgrad.methods.losses import (
        byol_loss,
        byol_prime_loss,
        decomposed_loss,
        isoloss,
        raft_loss,
        sigreg_loss,
    )
    from stopgrad.methods.method import Method
    from stopgrad.methods.predictors import DirectPred
    from stopgrad.methods.predictors.fixed_point import PairMoments, solve
    from stopgrad.methods.target_modules import EmaTarget
    from stopgrad.postmortem.compare import compare
    from stopgrad.postmortem.diagnose import diagnose

__version__ = VERSION
_pickles.install()

__all__ = [
    "Adapter",
    "Classifier",
    "DirectPred",
    "EmaTarget",
    "Images",
    "Method",
    "Monitor",
    "OnlineProbe",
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
    "finetune",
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
    "sigreg_loss",
    "solve",
    "squared_l2",
    "suggest",
]

_HOME = {
    "Adapter": "stopgrad.jobs._adapter",
    "adapt": "stopgrad.jobs",
    "refit": "stopgrad.jobs",
    "finetune": "stopgrad.jobs",
    "pretrain": "stopgrad.jobs",
    "probe": "stopgrad.jobs",
    "embed": "stopgrad.jobs",
    "export": "stopgrad.jobs",
    "load_encoder": "stopgrad.jobs",
    "label": "stopgrad.explorer.serve",
    "suggest": "stopgrad.jobs.labelling.suggest",
    "classify": "stopgrad.jobs.classifying.classify",
    "Classifier": "stopgrad.classifiers.estimators",
    "Regressor": "stopgrad.classifiers.estimators",
    "search": "stopgrad.jobs.searching",
    "duplicates": "stopgrad.jobs.duplicates.duplicates",
    "diagnose": "stopgrad.postmortem.diagnose",
    "compare": "stopgrad.postmortem.compare",
    "Images": "stopgrad.data.sources.objects",
    "Method": "stopgrad.methods.method",
    "Monitor": "stopgrad.diagnostics.monitor",
    "preflight": "stopgrad.diagnostics.preflight",
    "quality": "stopgrad.diagnostics.unlabelled",
    "DirectPred": "stopgrad.methods.predictors",
    "solve": "stopgrad.methods.predictors.fixed_point",
    "PairMoments": "stopgrad.methods.predictors.fixed_point",
    "EmaTarget": "stopgrad.methods.target_modules",
    "byol_loss": "stopgrad.methods.losses",
    "byol_prime_loss": "stopgrad.methods.losses",
    "decomposed_loss": "stopgrad.methods.losses",
    "isoloss": "stopgrad.methods.losses",
    "raft_loss": "stopgrad.methods.losses",
    "sigreg_loss": "stopgrad.methods.losses",
    "OnlineProbe": "stopgrad.evaluation.online_probe",
    "cosine": "stopgrad.methods.distances",
    "squared_l2": "stopgrad.methods.distances",
    "euclidean": "stopgrad.methods.distances",
}


def __getattr__(name: str) -> Any:
    if name not in _HOME:
        raise AttributeError(f"module 'stopgrad' has no attribute '{name}'")
    return getattr(import_module(_HOME[name]), name)


def __dir__() -> list[str]:
    return sorted([*__all__, "__version__"])
