from .adapting import adapt as adapt
from .embedding import embed as embed
from .exporting import export as export
from .finetuning.finetune import finetune as finetune
from .loading import load_encoder as load_encoder
from .pretraining import pretrain as pretrain
from .probing import probe as probe
from .refitting import refit as refit
