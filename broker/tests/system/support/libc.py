"""The system calls that Python's `os` lacks."""

import ctypes
import os

_LIBRARY = ctypes.CDLL(None, use_errno=True)


def call(function: str, *arguments: int | bytes) -> None:
    """Calls a function of the C library that returns 0 for success. Raises OSError otherwise."""
    if getattr(_LIBRARY, function)(*arguments):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
