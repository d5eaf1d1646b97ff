"""Small file systems in memory. A filler file sets their usage, so that a test needs few records to fill a disk."""

import os
import shutil
from pathlib import Path

import mounts
from stage import run

MIB = 1 << 20
# A node rejects records when less than 8 MiB is free, which is above 96.9 % of this size.
SIZE = 256 * MIB


def can_mount(directory: Path) -> bool:
    """In a container, even root may lack the right."""
    return run(["unshare", "--mount", "mount", "-t", "tmpfs", "tmpfs", directory]).returncode == 0


class Volume:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._filler = path / "filler"

        mounts.leave_namespace()
        run(["mount", "-t", "tmpfs", "-o", f"size={SIZE}", "tmpfs", path], check=True)

    def unmount(self) -> None:
        mounts.unmount(self._path)

    def used(self) -> int:
        return shutil.disk_usage(self._path).used

    def percent(self) -> float:
        return 100 * self.used() / SIZE

    def fill_to(self, percent: float) -> None:
        missing = int(SIZE * percent / 100) - self.used()
        assert missing > 0, f"{self._path} is already {self.percent():.0f} % full"

        with open(self._filler, "ab") as filler:
            os.posix_fallocate(filler.fileno(), filler.tell(), missing)

    def remove_filler(self) -> None:
        self._filler.unlink(missing_ok=True)
