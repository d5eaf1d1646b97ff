"""The memory and the file descriptors of a process, over time."""

import os
from collections import Counter
from contextlib import suppress
from pathlib import Path
from statistics import median

# Caches fill during the first third of a run. The last third may use this much more than the second.
# With a constant live heap, a broker grows by up to 3.6 MiB in that time, mostly by free blocks in the allocator's pages.
SLACK = {"MiB": 5, "descriptors": 8}
# A file that is written with direct I/O is open twice.
DESCRIPTORS_PER_FILE = 2


class Usage:
    def __init__(self, process):
        self.process = process
        self.samples = {unit: [] for unit in SLACK}
        self.cached = 0

    def sample(self):
        self.samples["MiB"].append(round(self.process.status("RssAnon") / 1024, 1))

        paths = open_paths(self.process.pid)
        self.cached = cached_descriptors(paths)
        self.samples["descriptors"].append(len(paths) - self.cached)

    def __str__(self):
        latest = ", ".join(f"{values[-1]} {unit}" for unit, values in self.samples.items())
        return f"{self.process.name}: {latest}, and {self.cached} more for its logs"

    def check(self, report):
        for unit, values in self.samples.items():
            report.check(f"{self.process.name} stays flat", is_flat(values, unit), f"{unit} by thirds: {thirds(values)}")


def open_paths(pid):
    paths = []
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            paths.append(os.readlink(link))
    return paths


def cached_descriptors(paths):
    """Counts the descriptors of live segments and snapshots. Their cache is too large to fill in one run.

    Linux appends " (deleted)" to the path of a deleted file, so its descriptors still count as a leak.
    """
    files = Counter(path for path in paths if path.endswith((".seg", ".state")))
    return sum(min(count, DESCRIPTORS_PER_FILE) for count in files.values())


def thirds(values):
    return [round(median(values[len(values) * part // 3 : len(values) * (part + 1) // 3]), 1) for part in range(3)]


def is_flat(values, unit):
    _, second, last = thirds(values)
    return last <= second + SLACK[unit]
