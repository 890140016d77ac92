"""The commands as Python functions, a file or folder for each. The command line calls the same functions.

The other files hold what several commands share. Start reading at ``inputs.py``.
"""

from stopgrad.jobs.adapting import adapt
from stopgrad.jobs.embedding import embed
from stopgrad.jobs.exporting import export
from stopgrad.jobs.finetuning.finetune import finetune
from stopgrad.jobs.loading import load_encoder
from stopgrad.jobs.pretraining import pretrain
from stopgrad.jobs.probing import probe
from stopgrad.jobs.refitting import refit

__all__ = ["adapt", "embed", "export", "finetune", "load_encoder", "pretrain", "probe", "refit"]
