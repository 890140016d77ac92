"""The commands as Python functions, a file or folder for each. The command line calls the same functions.

The other files hold what several commands share. Start reading at ``inputs.py``.
"""

from stopgrad.embedding.images import PartName
from stopgrad.jobs.adapting import adapt
from stopgrad.jobs.embedding import embed
from stopgrad.jobs.exporting import export
from stopgrad.jobs.finetuning.finetune import finetune
from stopgrad.jobs.images import all_images as all_images
from stopgrad.jobs.inputs import Data
from stopgrad.jobs.loading import load_encoder
from stopgrad.jobs.new_runs import run_names as run_names
from stopgrad.jobs.pretraining import pretrain
from stopgrad.jobs.probing import probe
from stopgrad.jobs.refitting import refit
from stopgrad.runs.loading import Layer

__all__ = [
    "Data",
    "Layer",
    "PartName",
    "adapt",
    "embed",
    "export",
    "finetune",
    "load_encoder",
    "pretrain",
    "probe",
    "refit",
]
