"""Breaks TCP connections between servers from outside.

It duplicates the socket of a process (pidfd_getfd, Linux 5.6) and shuts it down, so both ends see an ordinary close. For
a process that we started this does not need root.
"""

import ctypes
import os
import socket
import stat
from pathlib import Path

PIDFD_GETFD = 438  # The same number on every architecture.
_libc = ctypes.CDLL(None, use_errno=True)


def cut(process, ports):
    """Closes the connections of a process that use one of these ports at either end. Returns their number."""
    closed = 0
    pidfd = os.pidfd_open(process.pid)
    try:
        for number in _sockets(process.pid):
            copy = _libc.syscall(PIDFD_GETFD, pidfd, number, 0)
            if copy < 0:
                continue  # The process has closed it in the meantime.
            if not stat.S_ISSOCK(os.fstat(copy).st_mode):
                os.close(copy)
                continue  # The process has reused the number for a file.

            with socket.socket(fileno=copy) as connection:
                closed += _shut(connection, ports)
    finally:
        os.close(pidfd)
    return closed


def _sockets(pid):
    """Yields the file descriptors of a process that are sockets."""
    for entry in Path(f"/proc/{pid}/fd").iterdir():
        try:
            if os.readlink(entry).startswith("socket:"):
                yield int(entry.name)
        except FileNotFoundError:
            pass


def _shut(connection, ports):
    if connection.family != socket.AF_INET:
        return False
    try:
        if {connection.getsockname()[1], connection.getpeername()[1]}.isdisjoint(ports):
            return False
        connection.shutdown(socket.SHUT_RDWR)
        return True
    except OSError:
        return False  # It is a listening socket, or already closed.
