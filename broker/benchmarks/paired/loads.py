"""The loads of a comparison. Each has a topic of its own, and measures the CPU that a record costs."""

import functools
import os
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from statistics import median
from typing import TypeVar

import flow
from aiokafka.record.default_records import DefaultRecordBatchBuilder
from until import until

from . import traffic
from .side import WITHIN, Servers, Side

RECORD_BYTES = 1024
# Records in a batch.
SMALL, LARGE = 64, 512
# A producer's next sample gets a new topic once it has written this much.
MAX_TOPIC_BYTES = 1 << 30
LZ4 = 3
RATE, CPU = "records/s", "us of the servers' CPU for each record"
P50 = "p50 in ms"

Result = TypeVar("Result")


@dataclass(frozen=True)
class Sample:
    """One run of a load. The CPU times are per record, and `server_us` includes `compiler_us`."""

    rate: float
    server_us: float
    compiler_us: float
    client_us: float
    latencies: list[float]

    @property
    def serving_us(self) -> float:
        """The servers' CPU without Java's just-in-time compilers, which a server that runs for days hardly needs."""
        return self.server_us - self.compiler_us


def timed(servers: Servers, run: Callable[[], flow.Load]) -> Sample:
    clocks = (servers.cpu_seconds, servers.compiler_seconds)
    before, client = [clock() for clock in clocks], time.process_time()
    done = run()
    client = time.process_time() - client
    used = [clock() - start for clock, start in zip(clocks, before, strict=True)]
    return Sample(done.rate, *(cpu * 1e6 / done.records for cpu in (*used, client)), done.latencies)


class Load(ABC):
    # The figures that are compared with the floor.
    floor_figures: tuple[str, ...] = ()
    on_one_broker = False

    def __init__(self, side: Side, action: str, partitions: int, batch: flow.Batch) -> None:
        self.side, self.partitions, self.batch = side, partitions, batch
        self.name = f"{action}, {partitions:,} partition{'s' * (partitions > 1)}"
        self.topic: flow.Topic | None = None

    def __str__(self) -> str:
        return f"{self.side.name}, {self.name}, batches of {self.batch.records}"

    def prepare(self) -> None:
        """Creates the topic, unless it exists."""
        if self.topic is None:
            self.topic = self.side.create_topic(self.partitions, self.on_one_broker)
            self._retrying(self._fill)

    def sample(self, seconds: float) -> Sample:
        self.prepare()
        return self._retrying(lambda: timed(self.side, lambda: self._run(seconds)))

    def records(self, seconds: float) -> int:
        self.prepare()
        return self._retrying(lambda: self._run(seconds)).records

    def report(self, sample: Sample) -> dict[str, float]:
        """The figures of a sample, by name."""
        return {RATE: sample.rate, CPU: sample.serving_us}

    def run_floor(self, topic: flow.Topic, seconds: float) -> flow.Load:
        """The same load for the floor, if there are `floor_figures`."""
        raise NotImplementedError

    def release(self) -> None:  # noqa: B027
        """Frees the disk space that the samples have taken, if that is much."""

    def _fill(self) -> int:
        """Writes the first records, which create files and start the replication. Returns their number."""
        return flow.write(self.topic, self.batch, 0).records

    @abstractmethod
    def _run(self, seconds: float) -> flow.Load: ...

    def _retrying(self, run: Callable[[], Result]) -> Result:
        """Begins again if a partition gets another leader meanwhile."""
        moved = (flow.Refused, ConnectionError)

        def attempt() -> Result:
            try:
                return run()
            except moved:
                self.topic.leaders = self.topic.find_leaders()
                raise

        return until(f"{self} runs without an error", attempt, WITHIN / 4, ignoring=moved)


class ProduceSingly(Load):
    floor_figures = (CPU, P50)

    def __init__(self, side: Side) -> None:
        super().__init__(side, "produce one record at a time", 1, batch(1))

    def report(self, sample: Sample) -> dict[str, float]:
        return {**super().report(sample), P50: median(sample.latencies) * 1e3}

    def run_floor(self, topic: flow.Topic, seconds: float) -> flow.Load:
        return flow.write_singly(topic, self.batch, seconds)

    def _run(self, seconds: float) -> flow.Load:
        return flow.write_singly(self.topic, self.batch, seconds)


class OneInEach(Load):
    def __init__(self, side: Side, partitions: int) -> None:
        super().__init__(side, "produce with one record in flight in each partition", partitions, batch(1))

    def _run(self, seconds: float) -> flow.Load:
        senders = [(address, [partition]) for address, led in self.topic.leaders.items() for partition in led]
        return traffic.closed_loop(self.topic, self.batch, senders, seconds)


class ManyProducers(Load):
    """What producers with keys and a short linger.ms send: requests with one record for each of a few partitions."""

    PRODUCERS, PARTITIONS, BATCHES = 100, 100, 8

    def __init__(self, side: Side) -> None:
        super().__init__(side, f"{self.PRODUCERS} producers of small batches", self.PARTITIONS, batch(1))

    def _run(self, seconds: float) -> flow.Load:
        senders = traffic.scattered(self.topic, self.PRODUCERS, self.BATCHES)
        return traffic.closed_loop(self.topic, self.batch, senders, seconds)


class Produce(Load):
    floor_figures = (CPU,)

    def __init__(self, side: Side, partitions: int, batch: flow.Batch, action: str = "produce") -> None:
        super().__init__(side, action, partitions, batch)
        self._written_bytes = 0.0

    def prepare(self) -> None:
        if self._written_bytes > MAX_TOPIC_BYTES:
            self.release()
        super().prepare()

    def release(self) -> None:
        topic, written = self.topic, self._written_bytes
        self.topic, self._written_bytes = None, 0.0
        self.side.delete_topic(topic, written)

    def run_floor(self, topic: flow.Topic, seconds: float) -> flow.Load:
        return flow.write(topic, batch(2 * LARGE), seconds)

    def _run(self, seconds: float) -> flow.Load:
        done = flow.write(self.topic, self.batch, seconds)
        self._written_bytes += done.records / self.batch.records * len(self.batch.bytes)
        return done


class Consume(Load):
    def __init__(self, side: Side, partitions: int, records: int) -> None:
        super().__init__(side, "consume", partitions, batch(SMALL))
        self._wanted, self._stored = records, 0

    def _fill(self) -> int:
        while self._stored < self._wanted:
            self._stored += super()._fill()
        return self._stored

    def _run(self, seconds: float) -> flow.Load:
        return flow.read(self.topic, seconds)


@functools.cache
def batch(records: int) -> flow.Batch:
    return flow.Batch(os.urandom(RECORD_BYTES), records)


class Lz4Batch(flow.Batch):
    """Records of 100 bytes, half of which are random."""

    def __init__(self) -> None:
        builder = DefaultRecordBatchBuilder(2, LZ4, False, -1, -1, -1, 1 << 20)
        rng = random.Random(0)
        for offset in range(LARGE):
            builder.append(offset, None, None, rng.randbytes(50).ljust(100), [])
        self.records, self.bytes = LARGE, bytes(builder.build())
