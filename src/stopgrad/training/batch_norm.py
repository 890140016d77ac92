"""Batch normalisation over the images of all processes."""

import logging
from typing import Any

import torch
import torch.distributed as dist
from torch import Tensor, nn
from torch.nn.modules.batchnorm import _BatchNorm

from stopgrad.runs.fabric import Fabric

log = logging.getLogger("stopgrad")


def join_batch_norm(module: nn.Module, fabric: Fabric) -> nn.Module:
    """Make every batch normalisation of ``module`` use the statistics of the joint batch of all processes.

    The names of weights and buffers do not change, so a checkpoint fits any number of processes. On CUDA this
    uses PyTorch's SyncBatchNorm, which does not support CPUs; elsewhere it uses `JointBatchNorm`. A layer
    that normalises in a way of its own stays as it is, with a warning.
    """
    if fabric.world_size == 1:
        return module
    joined = _joined(module, fabric.device.type == "cuda")
    if left := sorted({type(layer).__name__ for layer in joined.modules() if _is_local(layer)}):
        log.warning("%s: each process normalises its own part of the batch, so the result depends "
                    "on the number of processes", ", ".join(left))  # fmt: skip
    return joined


def _joined(module: nn.Module, cuda: bool) -> nn.Module:
    if not isinstance(module, _BatchNorm):
        for name, child in module.named_children():
            setattr(module, name, _joined(child, cuda))
        return module
    # a replacement would lose whatever a subclass does in its own forward pass
    forward = type(module).forward
    if forward is _BatchNorm.forward:
        return nn.SyncBatchNorm.convert_sync_batchnorm(module) if cuda else JointBatchNorm.of(module)
    from timm import layers

    if forward is layers.BatchNormAct2d.forward:
        return layers.convert_sync_batchnorm(module) if cuda else JointBatchNormAct.of(module)
    return module


def _is_local(layer: nn.Module) -> bool:
    """Whether a layer takes statistics from the batch of its own process, as timm's EvoNorm-B does too."""
    measures = layer.training and hasattr(layer, "running_var") and hasattr(layer, "momentum")
    return measures and not isinstance(layer, nn.SyncBatchNorm | JointBatchNorm)


class _JointNormalise(torch.autograd.Function):
    """(x - mean) / sqrt(variance + eps) per channel over the joint batch, and the mean and variance.

    The forward and the backward pass each gather once, the statistics or the sums of each process: for such
    short vectors, gloo gathers three times faster than it reduces. All processes must have batches of the
    same size. The loss of every process depends on the joint statistics, so each process needs gradients from
    all.
    """

    @staticmethod
    def forward(
        context: Any, x: Tensor, weight: Tensor, bias: Tensor, eps: float
    ) -> tuple[Tensor, Tensor, Tensor]:
        mean = x.mean(_axes(x))  # torch.var_mean takes ten times as long on a CPU
        variance = (x - _wide(mean, x)).square_().mean(_axes(x))
        means, variances = _from_processes(torch.stack([mean, variance]))
        mean, variance = means.mean(0), variances.mean(0) + means.var(0, correction=0)
        inverse = (variance + eps).rsqrt()
        scale = weight * inverse
        context.save_for_backward(x, weight, mean, inverse)
        context.mark_non_differentiable(mean, variance)
        return torch.addcmul(_wide(bias - mean * scale, x), x, _wide(scale, x)), mean, variance

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> tuple[Tensor, Tensor, Tensor, None]:
        x, weight, mean, inverse = context.saved_tensors
        out = gradients[0]
        unit = (x - _wide(mean, x)).mul_(_wide(inverse, x))
        own = torch.stack([out.sum(_axes(x)), (out * unit).sum(_axes(x))])
        count = x.numel() // x.shape[1] * dist.get_world_size()
        shift, slope = _from_processes(own).sum(1) / count
        centred = out - torch.addcmul(_wide(shift, x), unit, _wide(slope, x))
        return centred.mul_(_wide(weight * inverse, x)), own[1], own[0], None


def _from_processes(rows: Tensor) -> Tensor:
    """Gather (R, C) from each process into (R, world, C)."""
    every = [torch.empty_like(rows) for _ in range(dist.get_world_size())]
    dist.all_gather(every, rows)
    return torch.stack(every, dim=1)


def _axes(x: Tensor) -> list[int]:
    """Return all axes except the channel axis."""
    return [axis for axis in range(x.ndim) if axis != 1]


def _wide(channels: Tensor, x: Tensor) -> Tensor:
    """Reshape (C,) to (1, C, 1, ...), with as many axes as ``x``."""
    return channels.view([1, -1] + [1] * (x.ndim - 2))


class JointBatchNorm(_BatchNorm):
    """Batch normalisation over the joint batch of all processes, for any device and any number of axes."""

    @classmethod
    def of(cls, norm: _BatchNorm) -> "JointBatchNorm":
        """Create the joint version of ``norm``, which shares its weights, buffers and layers."""
        joint = cls(norm.num_features, norm.eps, norm.momentum, norm.affine, norm.track_running_stats)
        joint._parameters, joint._buffers, joint.training = norm._parameters, norm._buffers, norm.training
        joint._modules = norm._modules
        return joint

    def _check_input_dim(self, input: Tensor) -> None:
        """Accept any number of axes after the channels."""

    def forward(self, input: Tensor) -> Tensor:
        """Normalise (B, C, ...) per channel; in training, with mean and variance over all processes."""
        if not self.training:
            return super().forward(input)
        # statistics in half precision would lose the small variances
        x = input.float() if input.dtype.itemsize < 4 else input
        ones = x.new_ones(self.num_features)
        weight, bias = (self.weight, self.bias) if self.affine else (ones, torch.zeros_like(ones))
        out, mean, variance = _JointNormalise.apply(x, weight, bias, self.eps)
        if (
            self.running_mean is not None
            and self.running_var is not None
            and self.num_batches_tracked is not None
        ):
            count = x.numel() // x.shape[1] * dist.get_world_size()
            with torch.no_grad():
                self.num_batches_tracked += 1
                share = 1 / float(self.num_batches_tracked) if self.momentum is None else self.momentum
                self.running_mean.lerp_(mean, share)
                self.running_var.lerp_(variance * count / max(count - 1, 1), share)
        return out.to(input.dtype)


class JointBatchNormAct(JointBatchNorm):
    """The joint version of timm's BatchNormAct2d, which holds the activation of EfficientNet and others."""

    drop: nn.Module
    act: nn.Module

    def forward(self, input: Tensor) -> Tensor:
        """Normalise (B, C, H, W), then apply the dropout and the activation."""
        out: Tensor = self.act(self.drop(super().forward(input)))
        return out
