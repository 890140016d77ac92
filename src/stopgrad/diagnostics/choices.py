"""What a loss chooses for each image: a teacher's prototypes, or neighbours in a queue.

A method can fail in these choices while its vectors still vary.

Legend: N images, K prototypes, Q length of a queue, M neighbours of an image.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.overrides import TorchFunctionMode
from torch.special import entr

_SOFTMAX = (torch.softmax, Tensor.softmax, torch.nn.functional.softmax)
_TOPK = (torch.topk, Tensor.topk)


def of_probabilities(probabilities: Tensor) -> dict[str, float]:
    """Measure a teacher's probabilities (N, K).

    Returns:
        ``prototypes``, which is K. ``prototypes_used``, the exponential of the entropy of their mean, from 1
        to K. ``teacher_information``, how many bits they tell about the image, from 0 to log2 K.

    >>> of_probabilities(torch.eye(8)[[0, 1, 2, 3]])
    {'prototypes': 8.0, 'prototypes_used': 4.0, 'teacher_information': 2.0}
    """
    each = probabilities.double()
    of_mean, own = entr(each.mean(dim=0)).sum(), entr(each).sum(dim=1).mean()
    return {
        "prototypes": float(each.shape[1]),
        "prototypes_used": float(of_mean.exp()),
        "teacher_information": float((of_mean - own).exp().log2().clamp(min=0)),
    }


def of_neighbours(neighbours: Tensor) -> dict[str, float]:
    """Measure the places (N, M) of the images' neighbours in a queue.

    Returns:
        ``common_neighbours``, the share of them that are among the M most frequent. It is 1 if all images
        have the same neighbours, and 1 / N if no two share one.

    >>> of_neighbours(torch.tensor([[0, 1], [1, 0], [0, 5], [6, 7]]))
    {'common_neighbours': 0.625}
    """
    counts = neighbours.unique(return_counts=True)[1].sort(descending=True).values
    return {"common_neighbours": float(counts[: neighbours.shape[1]].sum()) / neighbours.numel()}


class Choices(TorchFunctionMode):
    """While open, notes the choices that a loss makes. So a user's loss need not report them.

    A softmax over rows that has no gradient gives a teacher's ``probabilities`` (N, K). The largest numbers
    in each row of a wide matrix give ``neighbours`` (N, M), unless it has the vectors' own ``width``.
    """

    def __init__(self, width: int = 0) -> None:
        super().__init__()
        self._width = width
        self.found: dict[str, Tensor] = {}

    def __torch_function__(
        self,
        func: Callable[..., Any],
        types: object,
        args: Sequence[Any] = (),
        kwargs: Mapping[str, Any] | None = None,
    ) -> Any:
        made = func(*args, **(kwargs or {}))
        if func not in (*_SOFTMAX, *_TOPK) or not args or args[0].ndim != 2:
            return made
        rows, columns = args[0].shape
        if func in _SOFTMAX:
            axis = args[1] if len(args) > 1 else (kwargs or {}).get("dim")
            if not made.requires_grad and axis != 0:
                self.found["probabilities"] = made
        elif columns > 2 * rows == 2 * len(made.indices) and columns != self._width:
            self.found["neighbours"] = made.indices
        return made
