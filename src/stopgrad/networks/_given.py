"""A user's own network as the encoder. Files hold only its weights, so each call must be given the module."""

import copy
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from torch import Tensor, nn

from stopgrad.errors import UsageError, first_line

MODULE = "module/"
_given: ContextVar[nn.Module | None] = ContextVar("given", default=None)


@contextmanager
def as_model(module: nn.Module) -> Iterator[str]:
    """Yield the ``encoder.name`` that stands for a module while this is open. The module is not changed."""
    try:
        template = copy.deepcopy(module).cpu().float()
    except (RuntimeError, TypeError) as error:
        raise UsageError(f"model: copy.deepcopy must be able to copy it ({first_line(error)})") from error
    template.register_forward_hook(_as_vectors)
    token = _given.set(template)
    try:
        yield MODULE + type(module).__name__
    finally:
        _given.reset(token)


def template_of(name: str) -> nn.Module:
    """Return the network of which all encoders of this name are copies; `UsageError` if none was given."""
    if (template := _given.get()) is None:
        raise UsageError(
            f"the encoder is your own {name.removeprefix(MODULE)}, and no file holds its code; give such a "
            "module again in Python, as in sg.load_encoder(run, model=backbone)"
        )
    return template


def refuse_unused(name: str, run: object) -> None:
    """Raise `UsageError` if a module was given for a run whose encoder has another ``name``."""
    if _given.get() is not None and not name.startswith(MODULE):
        raise unused_model(run)


def unused_model(run: object) -> UsageError:
    """Return the error for a ``model`` that would be ignored."""
    return UsageError(f"model: {run} was not trained with your own module; remove model, or use sg.pretrain")


def _as_vectors(module: nn.Module, inputs: object, output: object) -> Tensor:
    """Flatten (B, D, 1, 1), which torchvision's networks give without their last layer."""
    if not isinstance(output, Tensor):
        raise UsageError(f"model: must return a tensor (batch, features), not {type(output).__name__}")
    return output.flatten(1) if output.shape[2:] == (1, 1) else output
