"""Where half precision is not enough, how many threads work, and linear algebra on small matrices."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Literal, Self

import torch
from torch import Tensor, nn

from stopgrad.diagnostics.spread import decomposable


def is_half(x: Tensor) -> bool:
    """Whether ``x`` holds floating-point numbers that are less precise than float32."""
    return x.is_floating_point() and x.dtype.itemsize < 4


def at_least_float32(x: Tensor) -> Tensor:
    """Return ``x``, converted to float32 if it is less precise."""
    return x.float() if x.dtype.itemsize < 4 else x


class AtLeastFloat32(nn.Module):
    """A module whose tensors stay in float32 when the model around it is cast to half precision."""

    def _apply(self, fn: Callable[[Tensor], Tensor], recurse: bool = True) -> Self:
        def kept(x: Tensor) -> Tensor:
            cast = fn(x)
            return at_least_float32(x.to(cast.device)) if is_half(cast) else cast

        super()._apply(kept, recurse)
        return self


@contextmanager
def full_precision(device: torch.device) -> Iterator[None]:
    """Disable autocast and TF32 inside the context.

    Matrix products in low precision lose the small eigenvalues of a correlation matrix. A square root by
    matrix products multiplies their errors a thousandfold.
    """
    # the compiler cannot follow a change of the flags, and they are off unless the user has set them
    is_exact = torch.compiler.is_compiling() and not torch.backends.cuda.matmul.allow_tf32
    with nullcontext() if is_exact else without_tf32(), torch.autocast(device.type, enabled=False):
        yield


@contextmanager
def without_tf32(convolutions: bool = False) -> Iterator[None]:
    """Compute float32 matrix products, and perhaps convolutions, with all their digits inside the context."""
    # torch's type stubs lack some of them
    backends = [torch.backends.cuda.matmul, torch.backends.mkldnn.matmul]  # type: ignore[attr-defined]
    if convolutions:
        backends.append(torch.backends.cudnn.conv)  # type: ignore[attr-defined]
    before = [backend.fp32_precision for backend in backends]
    try:
        for backend in backends:
            backend.fp32_precision = "ieee"
        yield
    finally:
        for backend, value in zip(backends, before, strict=True):
            if value != "ieee":  # another thread may have set it, and restores it
                backend.fp32_precision = value


@contextmanager
def repeatable_convolutions() -> Iterator[None]:
    """While open, cuDNN uses only kernels that give the same bits every time, and does not time them."""
    cudnn = torch.backends.cudnn
    before = cudnn.deterministic, cudnn.benchmark
    cudnn.deterministic, cudnn.benchmark = True, False
    try:
        yield
    finally:
        cudnn.deterministic, cudnn.benchmark = before


def eigenvectors(f: Tensor) -> tuple[Tensor, Tensor]:
    """Return eigenvalues (..., D) and eigenvectors (..., D, D) of symmetric matrices (..., D, D).

    If a matrix is not finite, its eigenvalues are NaN. ``torch.linalg.eigh`` would raise an error, but it is
    the trainer that reports a diverged run.
    """
    values, vectors = (x.to(f.device) for x in torch.linalg.eigh(decomposable(f.nan_to_num(0.0, 0.0, 0.0))))
    finite = f.isfinite().flatten(-2).all(dim=-1, keepdim=True)
    return values.where(finite, torch.nan), vectors


@contextmanager
def threads_of_an_operation(count: int | Literal["auto"]) -> Iterator[None]:
    """While open, CPU operations use ``count`` threads; "auto" does not change their number."""
    before = torch.get_num_threads()
    torch.set_num_threads(before if count == "auto" else count)
    try:
        yield
    finally:
        torch.set_num_threads(before)


def one_thread(f: Tensor) -> AbstractContextManager[None]:
    """Use a single CPU thread inside the context, for matrices of width up to 1024.

    A decomposition consists of thousands of short pieces, and its threads wait for each other after each one.
    On two idle processors, one thread is faster than two. On busy ones, it is a hundred times faster.
    """
    if f.device.type != "cpu" or f.shape[-1] > 1024 or torch.compiler.is_compiling():
        return nullcontext()
    if torch.get_num_threads() == 1:
        return nullcontext()  # setting the number deletes torch's cache of convolutions, even if it stays
    return threads_of_an_operation(1)
