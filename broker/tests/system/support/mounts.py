"""File systems in image files, mounted in a namespace that ends with this process and its servers. Needs root."""

import functools
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

import libc
from stage import run
from until import until

# From linux/sched.h.
CLONE_NEWNS = 0x20000
MKFS_FLAGS = {"ext4": ["-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0"], "xfs": []}


@functools.cache
def leave_namespace() -> int:
    """From now on, mounts reach the namespaces of the servers, and no others. Returns the former namespace."""
    former = os.open("/proc/self/ns/mnt", os.O_RDONLY)
    libc.call("unshare", CLONE_NEWNS)
    for propagation in ("--make-rprivate", "--make-rshared"):
        run(["mount", propagation, "/"], check=True)
    return former


def make_image(path: Path, size: int, kind: str) -> None:
    """Creates a sparse file with an empty file system."""
    with open(path, "wb") as image:
        image.truncate(size)
    run([f"mkfs.{kind}", "-q", *MKFS_FLAGS[kind], path], check=True)


def serve_file(path: Path, command: Sequence[str | Path]) -> subprocess.Popen[str]:
    """Starts a FUSE server for the file `path`. The server's last argument is its descriptor of /dev/fuse."""
    outside = leave_namespace()
    with open("/dev/fuse", "r+b", buffering=0) as fuse:
        options = f"fd={fuse.fileno()},rootmode=100000,user_id=0,group_id=0,allow_other"
        libc.call("mount", b"e2e", bytes(path), b"fuse", 0, options.encode())

        # As the last process of our namespace, the server would unmount the file system, and wait for itself.
        return subprocess.Popen(
            [*command, str(fuse.fileno())],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            pass_fds=[fuse.fileno()],
            start_new_session=True,
            preexec_fn=lambda: libc.call("setns", outside, CLONE_NEWNS),
        )


def unmount(path: Path) -> None:
    until(f"{path} is unmounted", lambda: run(["umount", path]).returncode == 0, 60)
