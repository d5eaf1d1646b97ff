"""Moves the calling thread between network namespaces. Needs root.

A test that adds or removes addresses does so in its own namespace. Chromium aborts its requests at every such change,
so the console's tests would otherwise fail beside that test.
"""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager

# From linux/sched.h.
CLONE_NEWNET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)


def enter_new() -> None:
    """The new namespace has only a loopback device, which is down."""
    _checked(_libc.unshare(CLONE_NEWNET))


@contextmanager
def inside(pid: int) -> Iterator[None]:
    with open("/proc/thread-self/ns/net", "rb") as former, open(f"/proc/{pid}/ns/net", "rb") as wanted:
        _checked(_libc.setns(wanted.fileno(), CLONE_NEWNET))
        try:
            yield
        finally:
            _checked(_libc.setns(former.fileno(), CLONE_NEWNET))


def _checked(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
