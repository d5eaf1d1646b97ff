"""Produces for so long that the page cache no longer hides the disk, and compares that with the disk's own rate."""

import fcntl
import mmap
import os
import shutil
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from statistics import median

import flow
from stage import Stage

from . import loads, side, warmup

PARTITIONS = 16
WRITE_BYTES = 4 << 20
STEP_SECONDS = 2
# A run ends early when less than this is free.
SPARE_BYTES = 6 << 30


def measure(seconds: float, rounds: int, warm: float) -> str:
    with Stage("bench-kafka") as theirs, Stage("bench") as stage:
        sides, notes = [side.kafka(theirs), side.flotilla("Flotilla", stage)], []
        warmup.warm_up(loads.Produce(sides[0], PARTITIONS, loads.batch(loads.LARGE)), warm, notes)
        runs = {
            "the disk": lambda: _write_directly(stage.dir, seconds),
            "Flotilla": lambda: _produce(sides[1], seconds),
            "Kafka": lambda: _produce(sides[0], seconds),
        }
        measured: dict[str, list[tuple[float, float]]] = {name: [] for name in runs}
        for number in range(rounds):
            for name in list(runs)[:: -1 if number % 2 else 1]:
                side.settle(sides)
                measured[name].append(runs[name]())
                print("<!-- {}: {:,.0f} MB/s for {:.0f} s -->".format(name, *measured[name][-1]), flush=True)
    disk = median(rate for rate, _ in measured["the disk"])
    lines = ["| | MB/s, three copies counted | of the disk's rate | the shortest run |", "|---|---|---|---|"]
    for name, found in measured.items():
        rates, lengths = zip(*found, strict=True)
        shown = f"{median(rates):,.0f} [{min(rates):,.0f}, {max(rates):,.0f}]"
        lines.append(f"| {name} | {shown} | {median(rates) / disk:.2f} | {min(lengths):.0f} s |")
    return "\n\n".join(["\n".join(lines), *notes])


def _sustain(directory: Path, seconds: float, step: Callable[[], int]) -> tuple[float, float]:
    """Repeats a step that returns the bytes written. Returns MB/s, and the seconds that it has run."""
    written, begin = 0, time.monotonic()
    while not written or (time.monotonic() < begin + seconds and shutil.disk_usage(directory).free > SPARE_BYTES):
        written += step()
    lasted = time.monotonic() - begin
    return written / lasted / 1e6, lasted


def _produce(one: side.Side, seconds: float) -> tuple[float, float]:
    topic, batch = one.create_topic(PARTITIONS), loads.batch(loads.LARGE)

    def step() -> int:
        try:
            return flow.write(topic, batch, STEP_SECONDS).records * loads.RECORD_BYTES * side.REPLICAS
        except flow.Refused:  # A leader has moved. The step counts for nothing.
            topic.leaders = topic.find_leaders()
            return 0

    rate, lasted = _sustain(one.stage.dir, seconds, step)
    one.delete_topic(topic, rate * 1e6 * lasted / side.REPLICAS)
    return rate, lasted


def _write_directly(directory: Path, seconds: float) -> tuple[float, float]:
    """Three threads append to a file each, and sync every write."""
    block = mmap.mmap(-1, WRITE_BYTES, flags=mmap.MAP_PRIVATE)
    with suppress(OSError):  # A virtual disk takes huge pages much faster.
        block.madvise(mmap.MADV_HUGEPAGE)
    block.write(os.urandom(WRITE_BYTES))

    def append(file: int) -> int:
        written, end = 0, time.monotonic() + STEP_SECONDS
        while time.monotonic() < end:
            written += os.write(file, block)
            os.fdatasync(file)
        return written

    with ExitStack() as stack, ThreadPoolExecutor(side.REPLICAS) as threads:
        files = [stack.enter_context(tempfile.TemporaryFile(dir=directory)).fileno() for _ in range(side.REPLICAS)]
        for file in files:
            with suppress(OSError):  # The file system has no direct I/O.
                fcntl.fcntl(file, fcntl.F_SETFL, os.O_DIRECT)
        return _sustain(directory, seconds, lambda: sum(threads.map(append, files)))
