"""The modules that compute the targets, the vectors that the loss compares predictions with.

Their settings are in `stopgrad.methods.target`.

Legend: B batch of one process, D width of the projection, V views, M training images; x_v (B, C, S, S) the
images of view v, z_v (B, D) their online projections g(f(x_v)), t_v (B, D) their targets.
"""

import copy
import inspect
import math
from collections.abc import Iterable, Sequence
from numbers import Real
from typing import Any, Literal, get_args

import torch
from torch import Tensor, nn

from stopgrad._utils.devices import send
from stopgrad._utils.ranks import all_gather_with_grad, joint_means
from stopgrad.errors import UsageError, unknown
from stopgrad.methods.precision import AtLeastFloat32, at_least_float32, is_half

Schedule = Literal["constant", "cosine", "linear"]
Init = Literal["copy", "independent", "zero"]
Buffers = Literal["own", "copy", "average"]


class TargetModule(nn.Module):
    """Computes the targets t_v. This base class returns t_v = z_v, minus the ``centre`` if there is one."""

    def __init__(self, centre: "Centre | None" = None) -> None:
        super().__init__()
        self.centre = centre

    @property
    def needs_projections(self) -> bool:
        """Whether the targets of a view are computed from its online projections."""
        return True

    @property
    def follows(self) -> bool:
        """Whether the targets come from a slow copy that follows the online network."""
        return False

    def learns_from(self, view: int) -> bool:
        """Whether gradients flow from view ``view`` (counted from 1) into the online network."""
        return True

    def branch(self, x: Tensor, z: Tensor) -> Tensor:
        """Return what `join` needs of one view, from its images (B, C, S, S) and projections (B, D)."""
        return z

    def join(
        self, t: Sequence[Tensor], indices: Tensor | None, z: Sequence[Tensor] = ()
    ) -> tuple[Tensor, ...]:
        """Return t_v (B, D) of each view, from `branch`, the images' indices (B,) and their projections."""
        return tuple(t) if self.centre is None else tuple(self.centre(tv) for tv in t)

    def after_step(
        self, online: nn.Module, t: Sequence[Tensor], indices: Tensor | None, progress: float
    ) -> None:
        """Update the target, once per training step.

        Args:
            online: encoder and projector.
            t: the step's targets from `join`, detached, (B, D) for each of V views.
            indices: indices of the step's images in the training part, int64 (B,).
            progress: fraction of the run that is done, 0 to 1.
        """
        if self.centre is not None:
            self.centre.update(t)


class Centre(AtLeastFloat32):
    """A running mean c of the target's outputs, which is subtracted from them.

    c <- m c + (1 - m) mean over views, batch and ranks, from c = 0. Source: Caron et al. 2021 (DINO),
    Eq. 4. It stays float32 in half precision, and ignores outputs that are not finite.

    Args:
        dim: D, width of the outputs.
        momentum: m, in [0, 1).

    Examples:
        >>> centre = Centre(2, momentum=0.5)
        >>> t = centre(torch.tensor([[2.0, 0.0], [4.0, 2.0]]))
        >>> centre.update([t])
        >>> centre.mean
        tensor([1.5000, 0.5000])
    """

    mean: Tensor

    def __init__(self, dim: int, momentum: float = 0.9):
        super().__init__()
        self.momentum = momentum
        self.register_buffer("mean", at_least_float32(torch.zeros(dim)))

    def forward(self, x: Tensor) -> Tensor:
        """x - c, (B, D)."""
        return x - self.mean

    @torch.no_grad()
    def update(self, centred: Sequence[Tensor]) -> None:
        """Update c from the outputs of `forward`, once per training step.

        These are x - c, so m c + (1 - m) mean(x) equals c + (1 - m) mean(centred).

        Args:
            centred: outputs of `forward` with the current c, one tensor (B, D) per view.
        """
        rows = torch.cat([t.to(self.mean.dtype) for t in centred])
        mean = joint_means({"mean": rows.sum(dim=0)}, len(rows))["mean"]
        self.mean += (1 - self.momentum) * mean.nan_to_num(0.0, 0.0, 0.0)


class EmaTarget(TargetModule):
    """A slow copy of a network that follows it by an exponential moving average.

    Parameters are averaged. During a run the copy is in training mode, so its batch normalisation uses the
    statistics of its own batches, as in BYOL. ``buffers`` sets how its running statistics and other buffers
    are computed:

    - ``own``: by the copy's own forward passes; the update does not change them.
    - ``copy``: copied from the followed network at each update.
    - ``average``: floating-point buffers are averaged like the parameters, others are copied.

    An update is too small for half precision, which would round it away. So the average of such weights is
    also kept in float32, and saved in the ``state_dict`` as ``exact``.

    Args:
        network: the network to follow; it is copied, not shared.
        tau: how much of the copy is kept at each update, in [0, 1].
        schedule: how tau changes over the run, see `Ema`.
        init: the copy's weights at the start, see `Ema`. ``independent`` draws from torch's global generator:
            first by the `reset_parameters` of every module that has it, then by the `init_weights` of
            networks that have it (timm's).
        buffers: one of the above.
        centre: the running mean to subtract from the copy's outputs in `join`.

    Raises:
        UsageError: for an argument that is not as above, or if ``independent`` cannot draw a parameter anew.

    Examples:
        >>> net = nn.Linear(2, 2)
        >>> target = EmaTarget(net, tau=0.9)
        >>> before = target.network.weight.clone()
        >>> with torch.no_grad(): _ = net.weight.add_(1)
        >>> target.update(net)
        >>> bool(torch.allclose(target.network.weight, before + 0.1))
        True
    """

    _exact: Tensor | None = None
    """The averages that the copy holds in half precision, as one vector in float32."""

    def __init__(
        self,
        network: nn.Module,
        tau: float = 0.996,
        schedule: Schedule = "constant",
        *,
        init: Init = "copy",
        buffers: Buffers = "own",
        centre: Centre | None = None,
    ):
        super().__init__()
        _check_module("EmaTarget", network)
        _check_share("EmaTarget: tau", tau)
        choices = (("schedule", schedule, Schedule), ("init", init, Init), ("buffers", buffers, Buffers))
        for name, given, known in choices:
            if given not in get_args(known):
                raise unknown(f"EmaTarget: {name}", str(given), list(get_args(known)))
        if not isinstance(centre, Centre | None):
            raise UsageError(f"EmaTarget: centre is a Centre or None, got {type(centre).__name__}")
        self.tau, self.schedule, self.buffer_policy = tau, schedule, buffers
        self.network = _frozen_copy(network)
        if init == "independent":
            _draw_anew(self.network)
        elif init == "zero":
            torch._foreach_zero_(list(self.network.parameters()))
        self.centre = centre

    @property
    def follows(self) -> bool:
        """True."""
        return True

    @property
    def needs_projections(self) -> bool:
        """False."""
        return False

    def forward(self, x: Tensor) -> Tensor:
        """Return the copy's output for ``x``, not centred, without gradients."""
        # only the online network may have been cast to half precision
        if isinstance(x, Tensor) and is_half(x) and not torch.is_autocast_enabled(x.device.type):
            types = {weight.dtype for weight in self.network.parameters()}
            x = x.float() if types == {torch.float32} else x
        with torch.no_grad():
            return self.network(x)

    def branch(self, x: Tensor, z: Tensor) -> Tensor:
        """The copy's projections (B, D) of one view's images."""
        output: Tensor = self(x)
        return output

    def after_step(
        self, online: nn.Module, t: Sequence[Tensor], indices: Tensor | None, progress: float
    ) -> None:
        """Update the copy with the current tau of the schedule, and the centre with the step's targets."""
        self.update(online, self._scheduled(progress))
        super().after_step(online, t, indices, progress)

    def tau_at(self, progress: float) -> float:
        """Return tau when ``progress`` (0 to 1) of the run is done; `UsageError` for a number of steps."""
        _check_share("tau_at: progress", progress, most=1.1)  # a run may take a few more steps than planned
        return self._scheduled(progress)

    def _scheduled(self, progress: float) -> float:
        if self.schedule == "constant":
            return self.tau
        if self.schedule == "linear":
            return self.tau + (1 - self.tau) * min(progress, 1.0)
        return 1 - (1 - self.tau) * (math.cos(math.pi * progress) + 1) / 2

    @torch.no_grad()
    def update(self, source: nn.Module, tau: float | None = None) -> None:
        """Move the copy towards ``source``: W_a <- tau W_a + (1 - tau) W. Also update its buffers.

        Args:
            source: the online network.
            tau: replaces the module's own tau; with a schedule, pass ``tau_at(progress)``.

        Raises:
            UsageError: if ``source`` is not built like the copy, or ``tau`` is outside [0, 1].
        """
        tau = self.tau if tau is None else tau
        _check_module("update", source)
        _check_share("update: tau", tau)
        weights = _paired("parameters", self.network.parameters(), source.parameters())
        if weights and all(own is other for own, other in weights):
            raise UsageError("update: got the target itself; pass the online network")
        buffers = []
        if self.buffer_policy != "own":
            buffers = _paired("buffers", self.network.buffers(), source.buffers())
        halves = [pair for pair in weights if is_half(pair[0])]
        if full := [(own, other) for own, other in weights if not is_half(own)]:
            move((own for own, _ in full), (_like(own, other) for own, other in full), tau)
        for own, other in buffers:
            if self.buffer_policy == "copy" or not own.is_floating_point():
                own.copy_(other)
            elif is_half(own):
                halves.append((own, other))
            else:
                own.lerp_(_like(own, other), 1 - tau)
        if halves:
            self._move_exactly([own for own, _ in halves], [other for _, other in halves], tau)

    def _move_exactly(self, halves: list[Tensor], followed: list[Tensor], tau: float) -> None:
        """Update the averages in float32, and round them into the copy's tensors ``halves``."""
        exact = self._unrounded(halves).lerp_(_as_vector(followed), 1 - tau)
        for own, part in zip(halves, exact.split([own.numel() for own in halves]), strict=True):
            own.copy_(part.view(own.shape))
        if self._exact is not None and (self._exact.shape, self._exact.device) == (exact.shape, exact.device):
            self._exact.copy_(exact)  # in place, for a step that is replayed as a CUDA graph
        else:
            self._exact = exact

    def _unrounded(self, halves: list[Tensor]) -> Tensor:
        """Return the values of ``halves`` as one vector, with the digits that the last update has kept."""
        rounded = _as_vector(halves)
        if self._exact is None or self._exact.shape != rounded.shape:
            return rounded
        exact, digit = self._exact.to(rounded), max(torch.finfo(own.dtype).eps for own in halves)
        # a weight that is further away than its last digit was set from outside; float16 ends at 6e-8
        return exact.where((exact - rounded).abs() <= digit * exact.abs() + 6e-8, rounded)

    def _save_to_state_dict(self, destination: dict[str, Any], prefix: str, *rest: Any) -> None:
        averaged: list[Tensor] = [*self.network.parameters()]
        averaged += self.network.buffers() if self.buffer_policy == "average" else ()
        if halves := [own.detach() for own in averaged if is_half(own)]:
            destination[f"{prefix}exact"] = self._unrounded(halves)
        super()._save_to_state_dict(destination, prefix, *rest)

    def _load_from_state_dict(self, state_dict: dict[str, Any], prefix: str, *rest: Any) -> None:
        exact = state_dict.pop(f"{prefix}exact", None)
        self._exact = None if exact is None else exact.float().clone()
        super()._load_from_state_dict(state_dict, prefix, *rest)


class MemoryTarget(TargetModule):
    """Stores one vector for every training image; see `Memory`.

    Under ``torch.distributed`` every rank stores the same vectors as a single process with the joint batch
    would. All ranks must have batches of the same size, and an image may occur only once in a joint batch.
    `stopgrad.data.batches.Batches` ensures both. Vectors stay float32 in mixed precision.

    Args:
        network: the online network. A frozen copy gives the first vector of each image. The copy gets its
            weights after the first step, so pretrained weights may be loaded until then.
        images: M, the number of training images.
        dim: D, width of the projections.
        momentum: m, in [0, 1).

    Examples:
        >>> memory = MemoryTarget(nn.Identity(), images=5, dim=1, momentum=0.75)
        >>> x, image = torch.tensor([[4.0]]), torch.tensor([3])
        >>> for z in (x, x + 4, x + 4):
        ...     t = memory.join([memory.branch(x, z)], image)
        ...     memory.after_step(nn.Identity(), t, image, progress=0.0)
        ...     print(t[0].item())
        4.0
        5.0
        5.75
    """

    rows: Tensor
    seen: Tensor

    def __init__(self, network: nn.Module, images: int, dim: int, momentum: float = 0.8):
        super().__init__()
        self.momentum = momentum
        self.initial = _frozen_copy(network)
        self.register_buffer("rows", torch.zeros(images, dim))
        self.register_buffer("seen", torch.zeros(images, dtype=torch.bool))

    @torch.no_grad()
    def branch(self, x: Tensor, z: Tensor) -> Tensor:
        """Return z_v and the frozen copy's projections, (B, 2, D). In the first step, both are z_v."""
        # the copy runs in every step: asking whether an image is new would wait for the GPU
        return torch.stack([z, torch.where(self.seen.any(), self.initial(x), z)], dim=1)

    @torch.no_grad()
    def join(
        self, t: Sequence[Tensor], indices: Tensor | None, z: Sequence[Tensor] = ()
    ) -> tuple[Tensor, ...]:
        """Return m eta_x + (1 - m) z_v of every view, without gradients.

        Raises:
            ValueError: if ``indices`` is None.
        """
        indices = known_indices(indices, self.rows)
        eta, seen = self.rows[indices], self.seen[indices].unsqueeze(1)
        pairs = (tv.to(eta.dtype).unbind(dim=1) for tv in t)
        return tuple(z.lerp(torch.where(seen, eta, first), self.momentum) for z, first in pairs)

    @torch.no_grad()
    def after_step(
        self, online: nn.Module, t: Sequence[Tensor], indices: Tensor | None, progress: float
    ) -> None:
        """Store the mean of each image's targets over the views, for the images of all ranks."""
        started, weights = self.seen.any(), online.state_dict()
        for name, own in self.initial.state_dict().items():
            own.copy_(torch.where(started, own, weights[name]))
        mean = torch.stack([tv.to(self.rows.dtype) for tv in t]).mean(dim=0)
        numbers = all_gather_with_grad(known_indices(indices, self.rows))
        self.rows[numbers] = all_gather_with_grad(mean)
        self.seen.index_fill_(0, numbers, True)


class ExpectationTarget(TargetModule):
    """The mean projection of all views except the first; see `Expectation`.

    Args:
        views: N, at least 3.
    """

    def __init__(self, views: int = 10):
        super().__init__()
        self.views = views

    def learns_from(self, view: int) -> bool:
        """Return True for the first view only."""
        return view == 1

    def join(
        self, t: Sequence[Tensor], indices: Tensor | None, z: Sequence[Tensor] = ()
    ) -> tuple[Tensor, ...]:
        """Return the mean of z_2, ..., z_N, without gradients, as the target of each of the N views.

        Raises:
            ValueError: if the number of views is not N.
        """
        if len(t) != self.views:
            raise ValueError(f"target: 'expectation' is of {self.views} views, got {len(t)}")
        mean = torch.stack([z.detach() for z in t[1:]]).mean(dim=0)
        return (mean,) * self.views


def known_indices(indices: Tensor | None, rows: Tensor) -> Tensor:
    """Return the images' indices on the device of ``rows``."""
    if indices is None:
        raise ValueError("target: needs the images' numbers, learner(views, indices=...)")
    return send(indices, rows.device)


def move(average: Iterable[Tensor], new: Iterable[Tensor], tau: float) -> None:
    """In place, average <- tau average + (1 - tau) new, all tensors in one call."""
    torch._foreach_lerp_(list(average), list(new), 1 - tau)


def _check_module(where: str, network: object) -> None:
    if not isinstance(network, nn.Module):
        raise UsageError(f"{where}: needs the online network, an nn.Module, got {type(network).__name__}")


def _check_share(name: str, share: object, most: float = 1) -> None:
    if not (isinstance(share, Real | Tensor) and 0 <= float(share) <= most):
        raise UsageError(f"{name} is a number from 0 to 1, got {share!r:.40}")


def _paired(what: str, own: Iterable[Tensor], other: Iterable[Tensor]) -> list[tuple[Tensor, Tensor]]:
    """Return each tensor of the copy with the one that it follows."""
    own, other = list(own), list(other)
    if [x.shape for x in own] != [x.shape for x in other]:
        differ = (
            f"{len(other)} {what}, not {len(own)}" if len(own) != len(other) else f"other shapes of {what}"
        )
        raise UsageError(f"update: this network has {differ}; pass the one that the target was made from")
    return list(zip(own, other, strict=True))


def _like(own: Tensor, other: Tensor) -> Tensor:
    return other if other.dtype == own.dtype else other.to(own.dtype)


def _as_vector(tensors: Iterable[Tensor]) -> Tensor:
    return torch.cat([x.flatten() for x in tensors]).float()


def _frozen_copy(network: nn.Module) -> nn.Module:
    """Return a copy that shares nothing with the network, and gets no gradients."""
    if any(map(nn.parameter.is_lazy, network.parameters())):
        raise UsageError("target: the network has lazy layers; call it on one batch first")
    # deepcopy refuses computed tensors, such as the weight that weight_norm keeps
    held = (x for module in network.modules() for x in vars(module).values() if isinstance(x, Tensor))
    twin = copy.deepcopy(network, {id(x): x.detach().clone() for x in held if not x.is_leaf})
    for own, original in zip(twin.modules(), network.modules(), strict=True):
        # after net.forward = torch.compile(net.forward), the copy would run the original
        if getattr(inspect.unwrap(own.forward), "__self__", None) is original:
            del own.forward
    return twin.requires_grad_(False)


def _draw_anew(network: nn.Module) -> None:
    before = {name: weight.clone() for name, weight in network.named_parameters()}
    for module in network.modules():
        if callable(reset := getattr(module, "reset_parameters", None)):
            reset()
    _draw_as_libraries_do(network)
    for module in network.modules():
        if callable(adjust := getattr(module, "adjust_initial_weights", None)):  # our `Encoder`
            adjust()
    for name, weight in network.named_parameters():
        # parameters that start as a constant, such as a bias of 0, are the same in every draw
        if torch.equal(weight, before[name]) and weight.min() < weight.max():
            raise UsageError(
                f"target.init: 'independent' cannot draw {name} of {type(network).__name__} anew"
            )


def _draw_as_libraries_do(module: nn.Module) -> None:
    """Call the outermost `init_weights`: timm's networks have it if they do not use PyTorch's defaults."""
    if callable(draw := getattr(module, "init_weights", None)):
        draw()
        return
    for child in module.children():
        _draw_as_libraries_do(child)
