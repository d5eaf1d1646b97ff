"""Faults as generators, which `take_turns` interleaves in one thread."""

import random
import signal
from collections import Counter
from collections.abc import Iterator

from stage import Process

# Yields the seconds until its next step.
Steps = Iterator[float]


def restart(processes: list[Process], stop: signal.Signals, luck: random.Random) -> Steps:
    for process in processes:
        process.signal(stop)
    while any(process.alive for process in processes):
        yield 0.02
    yield luck.uniform(0, 3)
    for process in processes:
        process.start()


def counted(counts: Counter[str]) -> str:
    return ", ".join(f"{count} {what}" for what, count in sorted(counts.items()))
