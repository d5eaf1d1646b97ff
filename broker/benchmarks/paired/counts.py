"""Counts what the servers do for a record. Unlike times, counts hold on a noisy machine.

System calls and allocations need perf, and the right to trace: root, or a low kernel.perf_event_paranoid.
"""

import re
import shutil
import subprocess
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from stage import Process, run

from .side import Servers

# Every allocation of a Rust program passes one of these. Each takes one of the four hardware breakpoints.
ALLOCATOR_ENTRIES = ("__rust_alloc", "__rust_alloc_zeroed", "__rust_realloc")


def per_record(servers: Servers, load: Callable[[], int]) -> dict[str, float]:
    """Runs `load`, which returns its number of records, once for each count. Leaves out what it cannot count."""
    processes = servers.stage.processes
    before = _switches(processes)
    records = load()
    counts = {"context switches": (_switches(processes) - before) / records}
    events = {
        "system calls": {process.pid: ["raw_syscalls:sys_enter"] for process in processes},
        "allocations": {process.pid: found for process in processes if (found := _breakpoints(process))},
    }
    for what, of_process in events.items():
        if of_process and (count := _perf_stat(of_process, load)):
            counts[what] = count
    return counts


def _switches(processes: Sequence[Process]) -> int:
    total = 0
    for process in processes:
        for status in Path(f"/proc/{process.pid}/task").glob("*/status"):
            with suppress(OSError):  # The thread has ended.
                total += sum(map(int, re.findall(r"ctxt_switches:\s+(\d+)", status.read_text())))
    return total


def _breakpoints(process: Process) -> list[str]:
    if not shutil.which("nm"):
        return []
    program, maps = str(Path(f"/proc/{process.pid}/exe").readlink()), Path(f"/proc/{process.pid}/maps").read_text()
    base = next(int(line.partition("-")[0], 16) for line in maps.splitlines() if line.endswith(program))
    symbols = re.findall(r"(?m)^(\w+) [Tt] (\w+)$", run(["nm", f"/proc/{process.pid}/exe"]).stdout)
    return [f"mem:{base + int(address, 16):#x}:x" for address, name in symbols if name.endswith(ALLOCATOR_ENTRIES)]


def _perf_stat(events: dict[int, list[str]], load: Callable[[], int]) -> float | None:
    if not shutil.which("perf"):
        return None
    # Each perf counts while its command runs. That says when it has begun, and ends with its input.
    command = ["--", "sh", "-c", "echo; cat"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    counters = [
        subprocess.Popen(["perf", "stat", "-x", ",", "-e", ",".join(names), "-p", str(pid), *command], **pipes)
        for pid, names in events.items()
    ]
    records = load() if all(counter.stdout.readline() for counter in counters) else 0
    reports = "".join(counter.communicate("")[1] for counter in counters)
    return sum(map(int, re.findall(r"(?m)^(\d+),", reports))) / records if records else None
