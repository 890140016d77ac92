"""Losses with negatives: each query is pushed away from the other images of the batch.

Legend: B is the batch size, D the width. A query and a key are (B, D) each; row i of both is from image i. In
formulas Q and K are their l2-normalised rows, and lam (B, B) is the softmax over the keys of <Q_i, K_j> /
temperature.
"""

from typing import Literal

import torch
from pydantic import Field
from torch import Tensor
from torch.nn.functional import cross_entropy

from stopgrad.diagnostics import Gradient, unit
from stopgrad.methods.distances.distance import BatchLoss
from stopgrad.methods.precision import full_precision


class InfoNce(BatchLoss):
    """Each query has to recognise its own key among the keys of the whole batch.

    The loss is minus the logarithm of the softmax over all keys, taken at the query's own key, mean over the
    queries, >= 0. The candidates are the rows of ``key``: the query's own key and B - 1 negatives. Other
    queries are not candidates. If all keys are equal, as in full collapse, the loss is log B.

    Source: Zhang et al. 2022, A.7, Eq. 5. They train with it as in SimCLR, with the 2B - 2 negatives of
    `NtXent`. Here it follows their equation, which has one set of keys.
    """

    kind: Literal["infonce"] = "infonce"
    temperature: float = Field(0.2, gt=0)
    """Smaller values push the most similar other images away more strongly."""

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        return cross_entropy(self._logits(query, key), torch.arange(len(key), device=key.device))

    def formula(self) -> str:
        return (
            "d(q, k) = -log(exp(<q, k> / T) / sum_j exp(<q, k_j> / T)), q and all keys k_j l2-normalised, "
            f"T = {self.temperature:g}"
        )

    def gradient_parts(self, query: Tensor, key: Tensor, basic: Tensor) -> Gradient:
        """Return (K - lam K) / temperature for detached keys: K is the basic part, -lam K the extra (Eq. 6).

        The paper drops the factor 1 / temperature. It also says that o_e is minus the centre of the keys.
        This holds only if every key gets the same total weight, as in the limit of a high temperature.
        """
        with full_precision(query.device):
            weights = self._logits(query, key).softmax(dim=-1)
            keys = unit(key)
            return Gradient(keys / self.temperature, -(weights @ keys) / self.temperature)

    def _logits(self, query: Tensor, key: Tensor) -> Tensor:
        return unit(query) @ unit(key).T / self.temperature


class NtXent(BatchLoss):
    """SimCLR's loss: each vector has to recognise the other view of its image among all vectors of the batch.

    It is the mean over 2B anchors, >= 0: both queries and keys are anchors and candidates. An anchor's
    candidates are its positive, which is the other view of its image, and the 2B - 2 vectors of the other
    images in both views. The loss is symmetric in query and key. In full collapse it is log(2B - 1).

    Source: Chen et al. 2020 (SimCLR), Eq. 1. Their temperature is 0.5 for CIFAR-10 and 0.1 for ImageNet.
    """

    kind: Literal["nt-xent"] = "nt-xent"
    temperature: float = Field(0.5, gt=0)
    """Smaller values push the most similar other images away more strongly."""

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        rows = unit(torch.cat([query, key]))
        logits = rows @ rows.T / self.temperature
        itself = torch.eye(len(rows), dtype=torch.bool, device=rows.device)
        positive = torch.arange(len(rows), device=rows.device).roll(len(query))
        return cross_entropy(logits.masked_fill(itself, -torch.inf), positive)

    def formula(self) -> str:
        return (
            "d(q, k) = -1/2 log(exp(<q, k> / T) / sum_{x != q} exp(<q, x> / T)) - 1/2 the same with q and k "
            f"exchanged, x all queries and keys, all l2-normalised, T = {self.temperature:g}"
        )


class Triplet(BatchLoss):
    """A query's similarity to the key of one other image, minus its similarity to its own key.

    It is the mean over the batch, in [-2, 2]. The other image is the previous one in the batch. Batches are
    random permutations, so it is a random image, and each image is a negative once.

    Source: Zhang et al. 2022, section 3.2. As there, it has no margin and no clipping.
    """

    kind: Literal["triplet"] = "triplet"

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        return -(unit(query) * self.gradient_parts(query, key, key).full).sum(dim=-1).mean()

    def formula(self) -> str:
        return "d(q, k) = -<q, k - k_n> / ||q||, k and k_n l2-normalised, k_n the key of the image before"

    def gradient_parts(self, query: Tensor, key: Tensor, basic: Tensor) -> Gradient:
        """Return K_i - K_{i-1} for detached keys: the own key is the basic part, the negative the extra."""
        keys = unit(key)
        return Gradient(keys, -keys.roll(1, dims=0))


class SimpleContrastive(BatchLoss):
    """A query's mean similarity to the keys of all other images, minus its similarity to its own key.

    It is the mean over the batch, in [-2, 2], and the limit of `InfoNce` at high temperature, up to a
    constant and a factor.

    Source: Zhang et al. 2022, A.7.
    """

    kind: Literal["simple-contrastive"] = "simple-contrastive"

    def of_rows(self, query: Tensor, key: Tensor) -> Tensor:
        return -(unit(query) * self.gradient_parts(query, key, key).full).sum(dim=-1).mean()

    def formula(self) -> str:
        return "d(q, k) = -<q, k> + mean of <q, k_n> over the keys k_n of the other images, all l2-normalised"

    def gradient_parts(self, query: Tensor, key: Tensor, basic: Tensor) -> Gradient:
        """For detached keys: the own key is the basic part, minus the mean of the others the extra one."""
        keys = unit(key)
        return Gradient(keys, -(keys.sum(dim=0) - keys) / (len(keys) - 1))
