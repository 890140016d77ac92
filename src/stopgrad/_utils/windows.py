"""What only the API of Windows tells about a file. Call these functions only there."""

import ctypes
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any

_READ_ATTRIBUTES, _WRITE_AND_DELETE = 0x80, 0x40000000 | 0x10000
_SHARE_ALL, _SHARE_NOTHING = 7, 0
_OPEN_EXISTING, _ALSO_FOLDERS = 3, 0x02000000
_INVALID_HANDLE = ctypes.c_void_p(-1).value
_TICKS_BEFORE_1970, _NANOSECONDS_A_TICK = 116_444_736_000_000_000, 100


class _BasicInfo(ctypes.Structure):
    """``FILE_BASIC_INFO``. Its times are in ticks since 1601."""

    _fields_ = (
        ("created", ctypes.c_int64),
        ("accessed", ctypes.c_int64),
        ("written", ctypes.c_int64),
        ("changed", ctypes.c_int64),
        ("attributes", ctypes.c_uint32),
    )


def change_time(path: str) -> int:
    """Return what ``st_ctime_ns`` is on other systems; 0 if it is not known, as on FAT and exFAT."""
    info = _BasicInfo()
    try:
        with _opened(path, _READ_ATTRIBUTES, _SHARE_ALL) as handle:
            _kernel().GetFileInformationByHandleEx(handle, 0, ctypes.byref(info), ctypes.sizeof(info))
    except OSError:
        return 0
    return max(0, int(info.changed) - _TICKS_BEFORE_1970) * _NANOSECONDS_A_TICK


def claim(path: str) -> None:
    """Raise `PermissionError` if a file cannot be replaced: it is read-only, or open in any program."""
    with _opened(path, _WRITE_AND_DELETE, _SHARE_NOTHING):
        pass


@contextmanager
def _opened(path: str, access: int, share: int) -> Iterator[ctypes.c_void_p]:
    handle = _kernel().CreateFileW(os.fspath(path), access, share, None, _OPEN_EXISTING, _ALSO_FOLDERS, None)
    if sys.platform == "win32" and handle == _INVALID_HANDLE:
        raise ctypes.WinError(ctypes.get_last_error())
    try:
        yield ctypes.c_void_p(handle)
    finally:
        _kernel().CloseHandle(ctypes.c_void_p(handle))


@cache
def _kernel() -> Any:
    if sys.platform != "win32":
        raise OSError("this is not Windows")
    kernel = ctypes.WinDLL("kernel32", use_last_error=True)
    kernel.CreateFileW.restype = ctypes.c_void_p
    return kernel
