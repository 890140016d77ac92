"""Look at this machine: its devices, and how they compute."""

from typing import Literal

import torch

from stopgrad.config import auto
from stopgrad.config.facts import Machine
from stopgrad.errors import UsageError


def resolve_device(name: str) -> str:
    """Return the device. "auto" is CUDA if available, else MPS, else the CPU.

    Raises:
        UsageError: if the device is not available.
    """
    there = {"cpu": True, "cuda": torch.cuda.is_available(), "mps": torch.backends.mps.is_available()}
    if name == "auto":
        return next(device for device in ("cuda", "mps", "cpu") if there[device])
    if not there[name]:
        raise UsageError(
            f"device: this machine has no {name}; use {' or '.join(d for d in there if there[d])}"
        )
    return name


def inspect_machine(device: str) -> Machine:
    """Describe this machine with one of its devices. Whether a named device is there is not checked."""
    device = resolve_device(device) if device == "auto" else device
    if device == "cuda":
        bf16 = torch.cuda.is_available() and torch.cuda.is_bf16_supported(including_emulation=False)
    else:
        bf16 = device == "cpu" and bool(torch.cpu._is_avx512_bf16_supported())
    return Machine(device, bf16, torch.get_num_threads())


def resolve_precision(name: str, device: str) -> auto.Precision:
    """Return `auto.precision` for a device of this machine."""
    return auto.precision(name, inspect_machine(device))


def resolve_threads(threads: int | Literal["auto"], device: str, encoder: str) -> int:
    """Return `auto.threads` for a device of this machine."""
    return auto.threads(threads, inspect_machine(device), encoder)
