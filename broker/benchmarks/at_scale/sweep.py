"""A producer that sends one batch to all partitions of a topic in turn, in requests that are built only once."""

import itertools
import struct
import threading
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Self

import flow
import wire
from paired import loads, traffic
from paired.side import Side

# LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER and REQUEST_TIMED_OUT. A client then looks for the leader again.
LEADER_MOVED = {5, 6, 7}
# The error code of a partition in the response to a Produce request.
PRODUCED = struct.Struct(f">4xh{traffic.PRODUCED_BYTES - 6}x")


@dataclass(frozen=True)
class Shape:
    batches_per_request: int
    # Requests in flight on each connection.
    in_flight: int = flow.IN_FLIGHT
    # Connections to each leader.
    connections: int = 1
    acks: int = -1
    # Without a value, the producer sends as fast as the brokers respond.
    batches_per_second: float | None = None


class Sweep:
    """Sends in the background while its `with` block runs. With `laps`, it sends that many batches to each partition.

    Without `laps`, it follows leaders that move, and counts the batches that were refused meanwhile. Every other error
    ends it, and is raised by `check` and at the end of the block.
    """

    def __init__(self, topic: flow.Topic, batch: flow.Batch, shape: Shape, laps: int | None = None) -> None:
        self.acknowledged = 0
        self.refused = 0
        # The seconds until the response to each request.
        self.latencies: list[float] = []
        self._topic = topic
        self._batch = batch
        self._shape = shape
        self._laps = laps
        self._counting = threading.Lock()
        self._is_over = False
        self._is_interrupted = False

    def __enter__(self) -> Self:
        background = ThreadPoolExecutor(1)
        self._running = background.submit(self.run)
        background.shutdown(wait=False)
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over = True
        self._running.result()

    @property
    def acknowledged_bytes(self) -> int:
        return self.acknowledged * len(self._batch.bytes)

    def check(self) -> None:
        if self._running.done():
            self._running.result()

    def run(self) -> None:
        while True:
            self._is_interrupted = False
            senders = self._shape.connections * list(self._topic.leaders.items())
            with ThreadPoolExecutor(len(senders)) as threads:
                list(threads.map(self._send_or_interrupt, *zip(*senders, strict=True)))

            if self._is_over or self._laps:
                return
            time.sleep(0.02)
            self._topic.leaders = self._topic.find_leaders()

    def _send_or_interrupt(self, address: str, partitions: list[int]) -> None:
        try:
            with closing(traffic.Connection(address, self._topic.name, self._topic.tls)) as connection:
                self._send(connection, partitions)
        except Exception:
            self._is_interrupted = True
            raise

    def _send(self, connection: traffic.Connection, partitions: list[int]) -> None:
        requests = self._requests(partitions)
        total = self._laps * len(requests) if self._laps else None
        seconds_per_batch = self._seconds_per_batch(len(partitions))
        # When each request in flight was sent, and its number of batches.
        in_flight: deque[tuple[float, int]] = deque()

        due = time.monotonic()
        for request, batches in itertools.islice(itertools.cycle(requests), total):
            if self._is_over or self._is_interrupted:
                break
            if seconds_per_batch:
                time.sleep(max(0, due - time.monotonic()))
                due += batches * seconds_per_batch

            in_flight.append((time.monotonic(), batches))
            connection.socket.sendall(request)
            while len(in_flight) >= self._shape.in_flight:
                self._receive(connection, in_flight)

        while in_flight:
            self._receive(connection, in_flight)

    def _requests(self, partitions: list[int]) -> list[tuple[bytes, int]]:
        """The requests of one lap, each with its number of batches."""
        requests = []
        for first in range(0, len(partitions), self._shape.batches_per_request):
            batches = dict.fromkeys(partitions[first : first + self._shape.batches_per_request], self._batch.bytes)
            requests.append((wire.produce_request(self._topic.name, batches, acks=self._shape.acks), len(batches)))
        return requests

    def _seconds_per_batch(self, partitions: int) -> float:
        """The pace of a connection that sends to this many partitions."""
        if self._shape.batches_per_second is None:
            return 0
        share = partitions / sum(map(len, self._topic.leaders.values())) / self._shape.connections
        return 1 / (share * self._shape.batches_per_second)

    def _receive(self, connection: traffic.Connection, in_flight: deque[tuple[float, int]]) -> None:
        # The partitions follow the correlation id, one topic with its name, and their number.
        first = 14 + len(self._topic.name)
        for answer in connection.answers():
            sent_at, batches = in_flight.popleft()
            latency = time.monotonic() - sent_at
            codes = [code for (code,) in PRODUCED.iter_unpack(answer[first : first + batches * PRODUCED.size])]
            if len(codes) != batches:
                raise ValueError(f"a response reports {len(codes)} of {batches} batches")

            errors = [code for code in codes if code]
            if errors and (self._laps or not LEADER_MOVED.issuperset(errors)):
                raise flow.Refused(f"Produce: Kafka error codes {sorted(set(errors))}")

            with self._counting:
                self.acknowledged += batches - len(errors)
                self.refused += len(errors)
                self.latencies.append(latency)
                self._is_interrupted |= bool(errors)


class Sweeping(loads.Load):
    """The load of a `Sweep`, on a topic of its own."""

    def __init__(
        self, side: Side, partitions: int, batch: flow.Batch, shape: Shape, on_one_broker: bool = False
    ) -> None:
        super().__init__(side, "produce", partitions, batch)
        self.shape = shape
        self.on_one_broker = on_one_broker

    def sweep(self) -> Sweep:
        self.prepare()
        return Sweep(self.topic, self.batch, self.shape)

    def send_laps(self, laps: int) -> int:
        """Sends this many batches to each partition. Returns their bytes."""
        self.prepare()
        sweep = Sweep(self.topic, self.batch, replace(self.shape, connections=1), laps)
        sweep.run()
        return sweep.acknowledged_bytes

    def _fill(self) -> int:
        return self.send_laps(1) // len(self.batch.bytes) * self.batch.records

    def _run(self, seconds: float) -> flow.Load:
        begin = time.monotonic()
        with self.sweep() as sweep:
            time.sleep(seconds)
        if sweep.refused:
            raise flow.Refused(f"{sweep.refused} batches were refused, because their leaders have moved")
        return flow.Load(sweep.acknowledged * self.batch.records, time.monotonic() - begin, sweep.latencies)
