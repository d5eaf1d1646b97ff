"""The parts in which consumers catch up, or follow the end of a log. One broker stores all their partitions."""

import os
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import flow
from paired import loads
from paired.side import Side

from .clusters import KAFKA, Clusters
from .comparison import Comparison, Figures
from .sweep import Shape, Sweep, Sweeping

PARTITIONS = 16
CPU = "ms of CPU per MB"
# Twice what a broker keeps in memory by default.
EVICTING_BYTES = 128 << 20
# After this time, a broker has forgotten that it checked a record.
FORGETTING_SECONDS = 1.2
# What a producer writes while consumers follow.
FOLLOWED_BYTES_PER_SECOND = 50_000_000


class CatchingUp(Sweeping):
    """Each of `groups` consumers reads the whole topic, again and again."""

    def __init__(self, side: Side, batch: flow.Batch, stored_bytes: int, groups: int = 1) -> None:
        super().__init__(side, PARTITIONS, batch, Shape(PARTITIONS, in_flight=32), on_one_broker=True)
        self.name = f"consume, {PARTITIONS} partitions"
        self._stored_bytes = stored_bytes
        self._groups = groups

    def store(self) -> None:
        self.send_laps(max(1, self._stored_bytes // (PARTITIONS * len(self.batch.bytes))))

    def figures(self, seconds: float) -> Figures:
        read_before = self.side.read_bytes()
        cpu_before = self._cpu_seconds()

        done = self._run(seconds)

        consumed = done.records / self.batch.records * len(self.batch.bytes)
        return {
            CPU: (self._cpu_seconds() - cpu_before) * 1e3 / (consumed / 1e6),
            "MB/s": consumed / 1e6 / done.seconds,
            "MB read from files per GB": (self.side.read_bytes() - read_before) / consumed * 1e3,
        }

    def _cpu_seconds(self) -> float:
        """Without the time of Java's just-in-time compilers."""
        return self.side.cpu_seconds() - self.side.compiler_seconds()

    def _run(self, seconds: float) -> flow.Load:
        begin = time.monotonic()
        with ThreadPoolExecutor(self._groups) as threads:
            groups = [threads.submit(flow.catch_up, self.topic, self.batch, seconds) for _ in range(self._groups)]
        return flow.Load(sum(group.result().records for group in groups), time.monotonic() - begin, [])


class Following(CatchingUp):
    """Each of `groups` consumers waits at the end of a new topic, while a producer writes at a fixed rate."""

    def __init__(self, side: Side, batch: flow.Batch, groups: int) -> None:
        super().__init__(side, batch, stored_bytes=0, groups=groups)
        self.name = f"follow, {groups} groups"

    def release(self) -> None:
        if self.topic:
            self.side.delete_topic(self.topic, 0)
        self.topic = None

    def _run(self, seconds: float) -> flow.Load:
        begin = time.monotonic()
        shape = Shape(1, batches_per_second=FOLLOWED_BYTES_PER_SECOND / len(self.batch.bytes))

        with Sweep(self.topic, self.batch, shape), ThreadPoolExecutor(self._groups) as threads:
            groups = [threads.submit(flow.follow, self.topic, self.batch, seconds) for _ in range(self._groups)]
        return flow.Load(sum(group.result().records for group in groups), time.monotonic() - begin, [])

    def sample(self, seconds: float) -> loads.Sample:
        sample = super().sample(seconds)
        self.release()
        return sample


def at_the_end(clusters: Clusters, comparison: Comparison) -> None:
    """consumers at the end of the log, with batches of 64 KiB; the CPU includes that for producing 50 MB/s"""

    def run(load: Following) -> Figures:
        figures = load.figures(clusters.options.seconds)
        load.release()
        return {CPU: figures[CPU], "MB/s": figures["MB/s"]}

    with clusters.both() as ours:
        for title, groups in [("one group", 1), ("five groups", 5)]:
            each = [Following(one, loads.batch(64), groups) for one in [*ours, clusters.kafka()]]
            clusters.warm_up(each, comparison.notes)
            comparison.take_turns(title, each, run)
        comparison.notes.append(_peak_memory(ours))


def first_reads(clusters: Clusters, comparison: Comparison) -> None:
    """one pass over records in the page cache, none of which the broker has checked recently"""
    large = loads.batch(64)
    plain = {
        "64 KiB": (large, 400, 1),
        "64 KiB, five groups": (large, 200, 5),
        "one record of 1 KiB": (loads.batch(1), 256, 1),
        "one record of 100 bytes": (flow.Batch(os.urandom(100), 1), 128, 1),
    }

    def run(load: CatchingUp) -> Figures:
        time.sleep(FORGETTING_SECONDS)
        return load.figures(0)

    for is_encrypted, rows in [(False, plain), (True, {"64 KiB, five groups with TLS": (large, 200, 5)})]:
        with clusters.both(is_encrypted=is_encrypted) as ours:
            sides = [*ours, clusters.kafka(is_encrypted=is_encrypted)]
            for title, (batch, megabytes, groups) in rows.items():
                each = [CatchingUp(one, batch, clusters.options.scaled(megabytes * 10**6), groups) for one in sides]
                with _stored(each):
                    _evict(ours)
                    clusters.warm_up(each, comparison.notes)
                    comparison.take_turns(title, each, run)
            comparison.notes.append(_peak_memory(ours))


def small_batches(clusters: Clusters, comparison: Comparison) -> None:
    """reading the same batches repeatedly from the page cache, with one record or 64 KiB in each"""
    stored_bytes = clusters.options.scaled(64_000_000)
    large = "64 KiB"
    batches = {
        large: loads.batch(64),
        "one record of 1 KiB": loads.batch(1),
        "one record of 100 bytes": flow.Batch(os.urandom(100), 1),
    }

    def run(first: CatchingUp) -> Figures:
        seconds = clusters.options.seconds / 2
        measured = {name: load.figures(seconds) for name, load in by_side[first.side.name].items()}

        figures = {f"{name}: {what}": value for name, found in measured.items() for what, value in found.items()}
        for name, found in measured.items():
            if name != large:
                figures[f"{name}: CPU against {large}"] = found[CPU] / measured[large][CPU]
        return figures

    with clusters.both() as ours:
        by_side = {
            one.name: {name: CatchingUp(one, batch, stored_bytes) for name, batch in batches.items()}
            for one in [*ours, clusters.kafka()]
        }
        each = [load for of_side in by_side.values() for load in of_side.values()]
        with _stored(each):
            _evict(ours)
            clusters.warm_up(each, comparison.notes)
            comparison.take_turns("consume", [of_side[large] for of_side in by_side.values()], run)


@contextmanager
def _stored(each: list[CatchingUp]) -> Iterator[None]:
    """Fills the topics. Afterwards it deletes those of Kafka, which continues to run."""
    try:
        for load in each:
            load.store()
        yield
    finally:
        for load in each:
            if load.side.name == KAFKA and load.topic:
                load.side.delete_topic(load.topic, 0)


def _peak_memory(sides: list[Side]) -> str:
    peaks = (f"{one.name} {one.peak_memory_bytes() / 1e6:,.0f} MB" for one in sides)
    return f"The most memory of a server: {', '.join(peaks)}."


def _evict(sides: list[Side]) -> None:
    """Pushes all earlier records out of the brokers' own memory."""
    for one in sides:
        CatchingUp(one, loads.batch(64), EVICTING_BYTES).store()
