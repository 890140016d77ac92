"""The bundled digits with fewer held-out images, for runs whose accuracy no test asks for."""

from contextlib import contextmanager
from dataclasses import replace

import pytest
import torch

from stopgrad.data.sources import DATASETS


@contextmanager
def few_held_out(count=64):
    """``data.limit`` leaves 2,048 held-out images, whose evaluation takes longer than a short training."""
    load, rows = DATASETS["digits"], torch.arange(count)

    def load_few(settings):
        whole = load(settings)
        return replace(whole, val=whole.val.take(rows), test=whole.test.take(rows))

    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(DATASETS, "digits", load_few)
        yield
