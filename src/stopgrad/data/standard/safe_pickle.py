"""Load pickles that contain only arrays, text and plain containers.

A pickle is a program that can call any function by its name. Here it can call only the replacements below,
which rebuild NumPy arrays of plain integers from their bytes. NumPy's own functions for this are not allowed
either, because they do not validate their arguments.
"""

import pickle
import re
from typing import IO, Any

import numpy as np

from stopgrad.errors import UsageError


class _Dtype:
    """Replaces ``numpy.dtype``. Allows integers in the machine's byte order, or of one byte."""

    def __init__(self, name: str | bytes, *_: object) -> None:
        text = name.decode("ascii") if isinstance(name, bytes) else str(name)
        if not re.fullmatch(r"[<|]?[ui][1248]", text):
            raise pickle.UnpicklingError(f"arrays of {text[:20]!r} are not allowed")
        self.dtype = np.dtype(text)

    def __setstate__(self, state: tuple[Any, ...]) -> None:
        if state[1] not in ("<", "|", b"<", b"|"):
            raise pickle.UnpicklingError("arrays with another byte order are not allowed")


class _Array:
    """Replaces ``numpy.ndarray``."""

    array = np.empty(0, np.uint8)

    def __setstate__(self, state: tuple[Any, tuple[int, ...], _Dtype, bool, bytes]) -> None:
        _, shape, dtype, fortran, data = state
        self.array = _frombuffer(data, dtype, shape, "F" if fortran else "C").array


def _reconstruct(*_: object) -> _Array:
    return _Array()


def _frombuffer(data: bytes, dtype: _Dtype, shape: tuple[int, ...], order: str) -> _Array:
    made = _Array()
    made.array = np.frombuffer(data, dtype.dtype).reshape(shape, order="F" if order == "F" else "C")
    return made


def _encode(text: str, encoding: str) -> bytes:
    # how Python 3 writes bytes in old protocols
    return text.encode("latin1")


_ADMITTED = {
    ("numpy", "ndarray"): _Array,
    ("numpy", "dtype"): _Dtype,
    ("numpy.core.multiarray", "_reconstruct"): _reconstruct,
    ("numpy._core.multiarray", "_reconstruct"): _reconstruct,
    ("numpy.core.numeric", "_frombuffer"): _frombuffer,
    ("numpy._core.numeric", "_frombuffer"): _frombuffer,
    ("_codecs", "encode"): _encode,
}


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        try:
            return _ADMITTED[module, name]
        except KeyError:
            raise UsageError(f"refused: it contains {module}.{name}, but only data is allowed") from None


def load_pickle(stream: IO[bytes]) -> dict[str, Any]:
    """Load a dictionary pickled by Python 2 or 3, with keys as text and arrays as NumPy arrays.

    Raises:
        UsageError: if it names any other function or class, or is not a dictionary.
        Exception: of almost any kind, if the pickle is damaged.
    """
    loaded = _Unpickler(stream, encoding="bytes").load()
    if not isinstance(loaded, dict):
        raise UsageError(f"contains a {type(loaded).__name__}, not a dictionary")
    return {
        key.decode("ascii") if isinstance(key, bytes) else str(key): getattr(value, "array", value)
        for key, value in loaded.items()
    }
