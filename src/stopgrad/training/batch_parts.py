"""In how many parts a batch is computed, so that it fits into the memory of the device.

The batch itself keeps its size. So the order of the images, the steps and the learning rates stay as planned.
But batch normalisation, and losses that compare the images of a batch, see only one part at a time.
"""

import torch
from torch import Tensor, nn

from stopgrad._utils.devices import usable_memory
from stopgrad._utils.ranks import all_gather_with_grad
from stopgrad.diagnostics.submodules import mode
from stopgrad.errors import UsageError
from stopgrad.methods.roles import each_view
from stopgrad.training.session import Session

TEMPORARY = 1.5
"""Allowance for what a step needs beside the activations that it keeps for the backward pass."""
COPIES = 3
"""Copies of the trained weights that a step adds: the gradient, and at most two averages of the optimiser."""


def possible_parts(images: int, fewest: int) -> list[int]:
    """Return the numbers of equal parts, from ``fewest`` on, that leave two images for batch normalisation.

    >>> possible_parts(12, 2), possible_parts(7, 2)
    ([2, 3, 4, 6], [])
    """
    return [parts for parts in range(fewest, images // 2 + 1) if images % parts == 0]


def fitting_parts(session: Session) -> int:
    """Return the fewest parts that are expected to fit in every process. All processes must call it.

    Raises:
        UsageError: if ``accumulate`` leaves batch normalisation a single vector.
    """
    settings, fabric = session.settings, session.fabric
    images, parts = settings.batch_size // fabric.world_size, settings.accumulate
    is_single = settings.batch_size == parts and settings.view_passes == "separate"
    if is_single and any(isinstance(m, nn.BatchNorm1d) and m.training for m in session.learner.modules()):
        raise UsageError(
            f"accumulate: {parts} leaves one image in each part, but batch normalisation needs two; "
            "use fewer parts or a larger --batch-size"
        )
    needed, room = _needed_and_room(session)
    for more in possible_parts(images, parts + 1):
        if needed / parts > room:
            parts = more
    return int(all_gather_with_grad(torch.tensor([parts], device=fabric.device)).max())


def spare_memory(session: Session) -> float:
    """Return the bytes that a GPU has for the images. Steps and evaluations keep at least as much again."""
    if session.fabric.device.type == "cpu":
        return 0
    needed, room = _needed_and_room(session)
    return (room - needed) / 2


def _needed_and_room(session: Session) -> tuple[float, float]:
    """Return the bytes that the passes of a whole batch need, and those that are there for them."""
    settings, fabric = session.settings, session.fabric
    weights = sum(w.nbytes for w in session.learner.parameters() if w.requires_grad)
    kept = [role.size**2 for role in each_view(settings.view_roles) if role.is_online]
    views = (sum(kept) or settings.view_count) * settings.batch_size // fabric.world_size
    return TEMPORARY * views * bytes_per_view(session), usable_memory(fabric.device) - COPIES * weights


def bytes_per_view(session: Session) -> int:
    """Measure the activations that the encoder keeps of one view. No weight or statistic changes."""
    return _kept_bytes(session, 2) - _kept_bytes(session, 1)  # the difference leaves out the weights


def advice(images: int, parts: int) -> str:
    """Say that the ``images`` of a step are computed in parts."""
    return (
        f"the batch is computed in {parts} parts of {images // parts} images (accumulate={parts}); batch "
        "normalisation and losses that compare images see one part at a time"
    )


def _kept_bytes(session: Session, images: int) -> int:
    encoder, kept = session.learner.encoder, {}

    def count(x: Tensor) -> None:
        storage = x.untyped_storage()
        kept[id(storage)] = storage

    shape = encoder.settings.shape or (encoder.channels, encoder.image_size, encoder.image_size)
    x = torch.zeros(images, *shape, device=session.fabric.device)
    counted = torch.autograd.graph.saved_tensors_hooks(count, lambda _: x)  # there is no backward pass
    with mode(encoder, training=False), counted, session.fabric.autocast():
        encoder(x)
    return sum(storage.nbytes() for storage in kept.values())
