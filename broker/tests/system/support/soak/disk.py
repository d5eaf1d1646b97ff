"""A file system on a disk that can lose power, and the boot id of the machine that has this disk.

The first disk moves the calling thread into a mount namespace of its own. So create disks before you start servers.
"""

import fcntl
import os
import signal
import subprocess
import sys
import uuid
from collections.abc import Collection
from pathlib import Path

import mounts
from stage import Process, run

DISK_BYTES = 768 << 20
# From linux/fs.h.
FIFREEZE, FITHAW = 0xC0045877, 0xC0045878
WITH_BOOT_ID = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'


class Disk:
    def __init__(self, path: Path, kind: str = "ext4") -> None:
        mounts.leave_namespace()
        self.path, self.kind, self.image = path, kind, path.with_suffix(f".{kind}")
        self._device, self._boot_id = path.with_suffix(".device"), path.with_suffix(".boot-id")
        self._cache: subprocess.Popen[str] | None = None
        path.mkdir(parents=True)
        self._device.touch()
        self.format()

    def hold(self, process: Process) -> None:
        """Gives a server a boot id that changes with each mount. The log tells a power cut from a kill by that id."""
        own_namespace = ["unshare", "--mount", "--propagation", "slave"]
        process.argv = [*own_namespace, "sh", "-c", WITH_BOOT_ID, str(self._boot_id), *process.argv]

    def format(self) -> None:
        self.unmount()
        self.image.unlink(missing_ok=True)
        mounts.make_image(self.image, DISK_BYTES, self.kind)
        self.mount()

    def mount(self) -> None:
        self._boot_id.write_text(f"{uuid.uuid4()}\n")
        cache = [sys.executable, "-I", Path(__file__).with_name("write_cache.py"), self.image]
        self._cache = mounts.serve_file(self._device, cache)
        run(["mount", "-t", self.kind, "-o", "loop", self._device, self.path], check=True)

    def unmount(self) -> None:
        if self._cache is None:
            return
        for path in (self.path, self._device):
            mounts.unmount(path)
        self._cache.communicate(timeout=60)
        self._cache = None

    def fail(self) -> None:
        """Loses what a power cut loses, but the server goes on. Each access fails until the disk is mounted again."""
        cut_power([self], [])

    def freeze(self) -> None:
        """Writes hang until `thaw`."""
        self._control(FIFREEZE)

    def thaw(self) -> None:
        self._control(FITHAW)

    def _control(self, request: int) -> None:
        descriptor = os.open(self.path, os.O_RDONLY)
        try:
            # Without our mount, the request would stop the file system of the real machine.
            if os.fstat(descriptor).st_dev == self.path.parent.stat().st_dev:
                raise RuntimeError(f"{self.path} is not mounted")
            fcntl.ioctl(descriptor, request, 0)
        finally:
            os.close(descriptor)

    def _tell(self, command: str) -> None:
        print(command, file=self._cache.stdin, flush=True)


def cut_power(disks: Collection[Disk], processes: Collection[Process]) -> int:
    """The disks stop, and the processes die without seeing an error. Returns the number of unflushed writes.

    Unmount and mount the disks afterwards.
    """
    for disk in disks:
        disk._tell("cut")
    unflushed = sum(int(disk._cache.stdout.readline()) for disk in disks)
    for process in processes:
        process.signal(signal.SIGKILL)
    for disk in disks:
        disk._tell("fail")
    for process in processes:
        process.kill()
    return unflushed
