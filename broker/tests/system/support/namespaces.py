"""Moves the calling thread between network namespaces. Needs root.

A test that adds or removes addresses does so in its own namespace. Chromium aborts its requests at every such change,
so the console's tests would otherwise fail beside that test.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import libc

# From linux/sched.h.
CLONE_NEWNET = 0x40000000


def enter_new() -> None:
    """The new namespace has only a loopback device, which is down."""
    libc.call("unshare", CLONE_NEWNET)


@contextmanager
def inside(pid: int) -> Iterator[None]:
    with open("/proc/thread-self/ns/net", "rb") as former, open(f"/proc/{pid}/ns/net", "rb") as wanted:
        libc.call("setns", wanted.fileno(), CLONE_NEWNET)
        try:
            yield
        finally:
            libc.call("setns", former.fileno(), CLONE_NEWNET)
