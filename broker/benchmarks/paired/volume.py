"""A model of a cloud volume: ext4 on a block device of its own, which counts its requests and can have a budget.

A request is what the kernel sends to the device: adjacent writes are merged, up to 256 KiB. So a buffered write costs
nothing until it is synced or written back, and the file system's own writes count too. Like a cloud volume, the device
has no write cache to flush. slow_disk.c adds the latency. Needs root.
"""

import fcntl
import itertools
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import mounts
from stage import run
from until import until

REQUEST_KIB = 256
QUEUE_DEPTH = 32
SECTOR_BYTES = 512
# From linux/loop.h.
LOOP_CTL_ADD = 0x4C80
LOOP_CTL_REMOVE = 0x4C81
# The settings of a queue outlast its file. So a volume adds a device, and leaves the machine's devices as they are.
FIRST_DEVICE = 1000


@dataclass(frozen=True)
class Budget:
    requests_per_second: int
    bytes_per_second: int


# The defaults of AWS gp3.
BUDGET = Budget(3000, 125 << 20)


@dataclass(frozen=True)
class Writes:
    requests: int
    bytes: int


class Volume:
    def __init__(self, device: str) -> None:
        self._counters = Path("/sys/block", device, "stat")

    def writes(self) -> Writes:
        """All writes that the device has completed."""
        fields = self._counters.read_text().split()
        return Writes(int(fields[4]), int(fields[6]) * SECTOR_BYTES)


@contextmanager
def mounted(path: Path, size: int, budget: Budget | None) -> Iterator[Volume]:
    """Mounts a new volume at `path`. Its image is a sparse file beside `path`."""
    mounts.leave_namespace()
    image = path.with_suffix(".ext4")
    mounts.make_image(image, size, "ext4")
    path.mkdir()

    with ExitStack() as stack:
        disk = stack.enter_context(_limited(image, budget)) if budget else image
        device = stack.enter_context(_new_loop_device())
        run(["losetup", "--direct-io=on", "--sector-size=4096", f"/dev/{device}", disk], check=True)
        try:
            _configure(device)
            run(["mount", "-t", "ext4", "-o", "nobarrier", f"/dev/{device}", path], check=True)
            stack.callback(mounts.unmount, path)
        finally:
            # The kernel defers this until the file system is unmounted, also if this process is killed.
            run(["losetup", "--detach", f"/dev/{device}"], check=True)
        yield Volume(device)


def _configure(device: str) -> None:
    settings = Path("/sys/block", device)
    if (settings / "loop/dio").read_text().strip() != "1":
        raise OSError(f"{device} cannot use direct I/O, so it would handle only one request at a time")

    (settings / "queue/scheduler").write_text("none")
    (settings / "queue/max_sectors_kb").write_text(str(REQUEST_KIB))
    (settings / "queue/nr_requests").write_text(str(QUEUE_DEPTH))


@contextmanager
def _limited(image: Path, budget: Budget) -> Iterator[Path]:
    """Yields a file with the content of `image`, whose reads and writes keep to the budget."""
    program = image.with_name("volume")
    if not program.exists():
        run(["cc", "-O2", "-pthread", "-o", program, Path(__file__).with_suffix(".c")], check=True)

    file = image.with_suffix(".device")
    file.touch()
    limits = (budget.requests_per_second, budget.bytes_per_second, QUEUE_DEPTH)
    server = mounts.serve_file(file, [program, image, *map(str, limits)])
    try:
        yield file
    finally:
        mounts.unmount(file)
        server.communicate(timeout=60)


@contextmanager
def _new_loop_device() -> Iterator[str]:
    with open("/dev/loop-control", "rb", buffering=0) as control:
        for number in itertools.count(FIRST_DEVICE):
            with suppress(FileExistsError):
                fcntl.ioctl(control, LOOP_CTL_ADD, number)
                break

        try:
            yield f"loop{number}"
        finally:
            until(
                f"loop{number} is removed",
                lambda: fcntl.ioctl(control, LOOP_CTL_REMOVE, number) >= 0,
                60,
                ignoring=(OSError,),
            )
