"""Compares the CPU per record, the rate, the memory and the failover of our programs with those of another build.

The speed of a shared machine drifts, so each round runs a load briefly on both sides, and only their ratio counts.
"""

import math
import os
import random
from collections.abc import Collection, Iterator
from contextlib import closing
from pathlib import Path
from statistics import fmean, median, quantiles

from queue_loads.crew import share_crew
from stage import Stage

from . import connecting, failover, loads, side

PARTS = ("loads", "jobs", "connections", "failover")
# With fewer rounds, the bootstrap interval is too narrow.
MIN_ROUNDS = 20
# New clusters bound the use of the disk, and average out the luck of a process with its memory and its files.
ROUNDS_PER_START = 10
PARTITIONS = 16
READ = 100_000


def measure(programs: str, rounds: int, seconds: float, parts: Collection[str]) -> str:
    costs: dict[str, list[tuple[float, float]]] = {}
    for first in range(0, rounds, ROUNDS_PER_START):
        count = min(ROUNDS_PER_START, rounds - first)
        figures = list(_rounds(Path(programs), count, seconds)) if "loads" in parts else []
        figures += _job_rounds(Path(programs), count, seconds) if "jobs" in parts else []
        figures += connecting.rounds(Path(programs), count, seconds) if "connections" in parts else []
        figures += failover.rounds(Path(programs), count) if "failover" in parts else []
        for name, ours, theirs in figures:
            costs.setdefault(name, []).append((ours, theirs))
        print(f"<!-- {first + count} of {rounds} rounds -->", flush=True)
    lines = [f"| | these | {programs} | paired ratio | 95 % interval |"]
    lines.append("|---|---|---|---|---|")
    for name, pairs in costs.items():
        ours, theirs = map(median, zip(*pairs, strict=True))
        ratio, low, high = paired_ratio(pairs)
        interval = f"{low:.3f} to {high:.3f}" if len(pairs) >= MIN_ROUNDS else ""
        lines.append(f"| {name} | {ours:,.2f} | {theirs:,.2f} | {ratio:.3f} | {interval} |")
    return "\n".join(lines)


def paired_ratio(pairs: list[tuple[float, float]]) -> tuple[float, float, float]:
    """The geometric mean of the ratios without their lowest and highest fifth, and its 95 % bootstrap interval."""
    logs, cut = [math.log(ours / theirs) for ours, theirs in pairs], len(pairs) // 5

    def trimmed(values: list[float]) -> float:
        return math.exp(fmean(sorted(values)[cut : len(values) - cut]))

    rng = random.Random(0)
    low, *_, high = quantiles((trimmed(rng.choices(logs, k=len(logs))) for _ in range(2000)), n=40)
    return trimmed(logs), low, high


def _rounds(programs: Path, count: int, seconds: float) -> Iterator[tuple[str, float, float]]:
    """Starts both clusters. Yields the name of a figure, our value and theirs, for each round."""
    with Stage("bench") as our_stage, Stage("bench-other") as their_stage:
        sides = side.flotilla("these", our_stage), side.flotilla(str(programs), their_stage, programs)
        for ours, theirs in zip(*map(_loads, sides), strict=True):
            order = random.sample([ours, theirs], 2)
            for load in order:
                load.sample(seconds)
            os.sync()
            for _ in range(count):
                order.reverse()
                figures = {load: load.report(load.sample(seconds)) for load in order}
                for what, value in figures[ours].items():
                    yield f"{ours.name}: {what}", value, figures[theirs][what]

        our_peak, their_peak = (one.peak_memory_bytes() / 1e6 for one in sides)
        yield "the most memory of a server: MB", our_peak, their_peak


def _job_rounds(programs: Path, count: int, seconds: float) -> Iterator[tuple[str, float, float]]:
    """The same for 100 workers of an unordered share group, with franz-go and over HTTP."""
    with Stage("bench") as our_stage, Stage("bench-other") as their_stage, Stage("bench-clients") as clients:
        sides = side.flotilla("these", our_stage), side.flotilla("other", their_stage, programs)
        for client in ("default", "http"):
            with (
                closing(share_crew(clients, sides[0], 100, 1, client)) as ours,
                closing(share_crew(clients, sides[1], 100, 1, client)) as theirs,
            ):
                order = random.sample([ours, theirs], 2)
                for crew in order:
                    crew.join()
                    crew.sample(seconds)

                for _ in range(count):
                    order.reverse()
                    samples = {crew: crew.sample(seconds) for crew in order}
                    yield f"{ours.name}: jobs/s", samples[ours].rate, samples[theirs].rate
                    yield f"{ours.name}: us of CPU", samples[ours].server_us, samples[theirs].server_us


def _loads(one: side.Side) -> list[loads.Load]:
    return [
        loads.ProduceSingly(one),
        loads.OneInEach(one, PARTITIONS),
        loads.Consume(one, PARTITIONS, READ),
        loads.Produce(one, PARTITIONS, loads.batch(loads.SMALL)),
        loads.Produce(one, PARTITIONS, loads.Lz4Batch(), "produce 100 bytes with lz4"),
    ]
