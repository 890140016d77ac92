"""How much of a loss term's gradient reaches the query: all of it, or a part.

Legend: B batch, D width, V views; nodes are (B, D).
"""

from collections.abc import Sequence
from typing import Annotated, ClassVar, Literal

import torch
from pydantic import BeforeValidator, Field
from torch import Tensor

from stopgrad._utils.frozen import Frozen, named
from stopgrad.diagnostics import unit
from stopgrad.methods.distances import Distance
from stopgrad.methods.distances.distance import mean_over_pairs
from stopgrad.methods.precision import at_least_float32


def straight_through(z: Tensor, p: Tensor) -> Tensor:
    """Return a tensor with the value of ``p``, whose gradient goes to ``z`` as if the predictor did nothing.

    With a predictor that is symmetric and set in closed form, a plain loss on this tensor has exactly the
    gradients of IsoLoss. Source: Halvagal et al. 2023, section 4; `z + sg(p - z)` is our reading of it.
    """
    # the sum is rounded to the precision of z, whose values may be far larger than those of p
    z, p = at_least_float32(z), at_least_float32(p)
    return z + (p - z).detach()


def tangential(x: Tensor) -> Tensor:
    """Return ``x`` (B, D), with rows of length 1, unchanged. Remove the part of its gradient along the rows.

    Source: Shi et al. (RAFT), Theorem 5.1, condition iii. If autograd has l2-normalised the rows, this
    changes nothing, since the normalisation removes the same part.
    """
    return _Tangential.apply(x)


class _Tangential(torch.autograd.Function):
    @staticmethod
    def forward(ctx: torch.autograd.function.FunctionCtx, x: Tensor) -> Tensor:
        ctx.save_for_backward(x)
        return x.view_as(x)

    @staticmethod
    def backward(ctx: torch.autograd.function.FunctionCtx, *gradients: Tensor) -> Tensor:
        (x,), (gradient,) = ctx.saved_tensors, gradients  # type: ignore[attr-defined]
        return gradient - (gradient * x).sum(dim=-1, keepdim=True) * x


class GradientRule(Frozen):
    """How gradients flow through the terms of the loss. This base class leaves them as they are."""

    kind: str  # first, so that settings files begin with it; subclasses set its value

    of_batch: ClassVar[bool] = False
    """Whether the rule needs averages over the batch. If so, rows are gathered from all ranks."""

    def prediction(self, z: Tensor, p: Tensor) -> Tensor:
        """Return p_v as the loss uses it."""
        return p

    def term(self, distance: Distance, query: Tensor, key: Tensor, basic: Tensor) -> Tensor:
        """Return one term of the loss, a scalar. ``basic`` is the query's node, but of the key's view."""
        return distance(query, key)

    def across(self, distance: Distance, queries: Tensor, keys: Tensor) -> Tensor:
        """Return the mean of `term` over all pairs of different views; queries and keys are (V, B, D)."""
        return distance.across(queries, keys)

    def among(
        self,
        distance: Distance,
        queries: Sequence[Tensor],
        keys: Sequence[Tensor],
        pairs: Sequence[tuple[int, int]],
    ) -> Tensor:
        """Return the mean of `term` over some ``pairs`` of a query and a key, see `Distance.among`."""
        return distance.among(queries, keys, pairs)

    def explain(self) -> str:
        """Return a sentence on how the gradient is changed, with a space before it, or an empty text."""
        return ""


class Exact(GradientRule):
    """The gradient of the loss as it is written."""

    kind: Literal["exact"] = "exact"


class StraightThrough(GradientRule):
    """IsoLoss: gradients pass the predictor as if it did nothing. See `straight_through`."""

    kind: Literal["straight-through"] = "straight-through"

    def prediction(self, z: Tensor, p: Tensor) -> Tensor:
        return straight_through(z, p)

    def explain(self) -> str:
        return " Gradient: p_v enters as z_v + sg(p_v - z_v)."


class Tangential(GradientRule):
    """Only the part of the gradient that is tangential to the sphere of unit vectors. See `tangential`."""

    kind: Literal["tangential"] = "tangential"

    def term(self, distance: Distance, query: Tensor, key: Tensor, basic: Tensor) -> Tensor:
        """Return the same value; gradients of the normalised nodes keep only their tangential part."""
        return distance(tangential(unit(query)), tangential(unit(key)))

    def across(self, distance: Distance, queries: Tensor, keys: Tensor) -> Tensor:
        return distance.across(tangential(unit(queries)), tangential(unit(keys)))

    def among(
        self,
        distance: Distance,
        queries: Sequence[Tensor],
        keys: Sequence[Tensor],
        pairs: Sequence[tuple[int, int]],
    ) -> Tensor:
        own, others = ([tangential(unit(x)) for x in views] for views in (queries, keys))
        return distance.among(own, others, pairs)

    def explain(self) -> str:
        return " Gradient: by q/||q|| and k/||k||, the tangential part only."


class Decomposed(GradientRule):
    """Remove the centre o_e, the residual r_e, or both from the extra gradient G_e = o_e + r_e.

    Each term is -<q/||q||, sg(basic + the kept parts of G_e)>, see `stopgrad.diagnostics.Gradient`; o_e is
    the mean over the batch. If both parts are kept and the key has a stop-gradient, the query gets the same
    gradient as from the exact term. Source: Zhang et al. 2022, section 3, Tables 3 and 4. They do not say
    what the predictor learns from.
    """

    kind: Literal["decomposed"] = "decomposed"
    center: bool = True
    """Keep o_e, the part that is the same for all images of the batch."""
    residual: bool = True
    """Keep r_e, the part that differs between images."""
    predictor_loss: Literal["shared", "separate"] = "shared"
    """shared: the predictor learns from the same loss as the encoder. separate: it learns from the exact loss
    on sg(z_v), and its weights are fixed for the encoder's loss."""
    of_batch: ClassVar[bool] = True

    def term(self, distance: Distance, query: Tensor, key: Tensor, basic: Tensor) -> Tensor:
        pull = distance.gradient_parts(query, key, basic)
        assert pull is not None, "Method checks it"
        target = pull.target(center=self.center, residual=self.residual)
        return -(unit(query) * target).sum(dim=-1).mean()

    def across(self, distance: Distance, queries: Tensor, keys: Tensor) -> Tensor:
        q, k = queries.unbind(), keys.unbind()
        return mean_over_pairs(lambda u, v: self.term(distance, q[u], k[v], q[v]), len(q))

    def explain(self) -> str:
        kept = [name for name, keep in (("o_e", self.center), ("r_e", self.residual)) if keep]
        target = " + ".join(["basic gradient", *kept])
        separate = self.predictor_loss == "separate"
        own = "; the predictor learns from the exact loss on sg(z_v)" if separate else ""
        return f" Gradient: each term is -<q/||q||, sg({target})>, G_e = o_e + r_e the extra one{own}."


GradientSettings = Annotated[
    Exact | StraightThrough | Tangential | Decomposed, Field(discriminator="kind"), BeforeValidator(named)
]
