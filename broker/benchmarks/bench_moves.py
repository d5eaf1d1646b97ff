"""Measures what the copies of a move cost a producer, and how long the copies take, on limited links and disks.

Each move begins with its copies paused. The latency until the copies continue is the baseline.
"""

import json
import os
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from confluent_kafka import KafkaError, Producer

from beside_kafka import spread
from cluster import NOT_YET
from paired import volume
from shaped.network import Network
from shaped.nodes import Nodes
from shaped.rate import payload_rate
from stage import Stage
from system.harness.status import broker_of, is_healthy, is_moving
from until import until

PARTS = ("replacement", "drain", "balancing", "disk")
BROKERS = (1, 2, 3, 4)
TOPIC = "orders"
PARTITIONS = 12
CLIENT_SHARE = 0.4
RECORDS_PER_SECOND = 200
# A partition begins with the bytes that the spare capacity carries in this time.
PARTITION_SECONDS = 4
BASELINE_SECONDS = 8
DISK = volume.Budget(3000, 8_000_000)
WITHIN = 300
HEAD = """\
| limit | move | p99 without copies, ms | p99 with copies, ms | time, s | time at the spare capacity, s |
|---|---|---|---|---|---|"""


@dataclass(frozen=True)
class Limit:
    """`mbit` limits each broker's link, and the data is in memory. Without `mbit`, each broker has the slow disk."""

    mbit: float | None

    def __str__(self) -> str:
        return f"{self.mbit:g} Mbit/s" if self.mbit else f"disk of {DISK.bytes_per_second / 1e6:g} MB/s"

    @property
    def capacity(self) -> float:
        """The bytes of records per second. A broker writes small batches twice: to its journal, and to a segment."""
        return payload_rate(self.mbit) if self.mbit else DISK.bytes_per_second / 2

    @property
    def spare(self) -> float:
        return self.capacity * (1 - CLIENT_SHARE)

    @property
    def record_bytes(self) -> int:
        """Each of three brokers stores all records, and sends a third of them to two followers."""
        return round(self.capacity * CLIENT_SHARE * (1.5 if self.mbit else 1) / RECORDS_PER_SECOND)


class Site:
    """Four brokers, with a topic that has a backlog."""

    def __init__(self, stack: ExitStack, limit: Limit, leaves_one_empty: bool) -> None:
        stage = stack.enter_context(Stage("bench-moves"))
        network = Network(stage, BROKERS)
        self.cluster = Nodes(stage, network, tls=False, brokers=BROKERS)
        for node in self.cluster.nodes:
            self.cluster.install(node)
        for manager in self.cluster.managers.values():
            manager.argv += ["--restore-after", "5"]

        for broker in BROKERS:
            home = stage.dir / f"data-{broker}"
            home.rmdir()
            if limit.mbit:
                # On one shared disk, a broker that deletes a moved replica would stall the syncs of all brokers.
                home.symlink_to(stage.memory_directory())
            else:
                stack.enter_context(volume.mounted(home, 4 << 30, DISK))
        stack.callback(stage.kill_all)
        self.cluster.start().wait_ready()

        if leaves_one_empty:
            self.command("drain", 4)
        self.cluster.create_topic(TOPIC, PARTITIONS)
        self._fill(limit)
        if limit.mbit:
            network.limit(limit.mbit)

    def command(self, *words: object) -> None:
        done = self.cluster.manager(*words, "--token-file", self.cluster.data(101) / "admin-token")
        assert done.returncode == 0, done.stderr

    def partitions(self) -> list[dict[str, Any]]:
        return json.loads(self.cluster.broker("topic", "describe", TOPIC, "--json"))["partitions"]

    def wait(self, what: str, holds: Callable[[dict[str, Any]], object]) -> None:
        until(what, lambda: holds(self._status()), WITHIN, every=0.25, ignoring=NOT_YET)

    def wait_moved(self, replicas_of_last: int) -> None:
        def has_moved(status: dict[str, Any]) -> bool:
            is_settled = not (is_moving(status) or status["partitions"])
            return is_settled and broker_of(status, 4)["partitions"] == replicas_of_last

        self.wait("the replicas have moved", has_moved)

    def _status(self) -> dict[str, Any]:
        return json.loads(self.cluster.manager("status", "--json").stdout)

    def _fill(self, limit: Limit) -> None:
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, "linger.ms": 0, "log_level": 0})
        value = os.urandom(limit.record_bytes)
        for _ in range(round(limit.spare * PARTITION_SECONDS / len(value))):
            for partition in range(PARTITIONS):
                producer.produce(TOPIC, value, partition=partition)
            assert producer.flush(WITHIN) == 0

        self.wait("the backlog is replicated", is_healthy)


def measure(rounds: int, mbits: Sequence[float], parts: Sequence[str]) -> None:
    """Prints the tables row by row."""
    rows = [(Limit(mbit), move) for mbit in mbits for move in PARTS[:3] if move in parts]
    rows += [(Limit(None), "replacement")] if "disk" in parts else []

    print(HEAD, flush=True)
    for limit, move in rows:
        columns = zip(*(_move_under_load(limit, move) for _ in range(rounds)), strict=True)
        print(f"| {limit} | {move} | {' | '.join(map(spread, columns))} |", flush=True)


def _move_under_load(limit: Limit, move: str) -> tuple[float, float, float, float]:
    with ExitStack() as stack:
        site = Site(stack, limit, leaves_one_empty=move == "balancing")
        original = [set(partition["replicas"]) for partition in site.partitions()]
        site.command("config", "set", "replica.copy.rate=0")
        if move == "replacement":
            site.cluster.brokers[4].kill()
        else:
            site.command("drain", 4, "--undo" if move == "balancing" else "--no-wait")
        site.wait("the moves have begun", lambda status: status["move_progress"])

        # The leaderships of broker 4 need not spread evenly, and the clients' share applies to the busiest link.
        site.wait("broker 4 leads nothing", lambda status: broker_of(status, 4)["leads"] == 0)
        most_led = max(Counter(partition["leader"] for partition in site.partitions()).values())
        excess = most_led * 3 / PARTITIONS if limit.mbit else 1

        with _producing(site.cluster.bootstrap, round(limit.record_bytes / excess)) as latencies:
            time.sleep(2 + BASELINE_SECONDS)
            backlog = site.partitions()
            site.command("config", "reset", "replica.copy.rate")

            begin = time.monotonic()
            site.wait_moved(3 * PARTITIONS // len(BROKERS) if move == "balancing" else 0)
            end = time.monotonic()

        # The busiest link or disk determines the least time.
        copied: Counter[tuple[str, int]] = Counter()
        for before, paused, after in zip(original, backlog, site.partitions(), strict=True):
            for receiver in set(after["replicas"]) - before:
                copied.update({("from", paused["leader"]): paused["bytes"], ("to", receiver): paused["bytes"]})

        without = _p99_ms(latencies, begin - BASELINE_SECONDS, begin - 1)
        return without, _p99_ms(latencies, begin, end), end - begin, max(copied.values()) / limit.spare


@contextmanager
def _producing(bootstrap: str, record_bytes: int) -> Iterator[list[tuple[float, float]]]:
    """Sends records at a steady rate. Yields a growing list with the time and the latency of each record."""
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 0, "log_level": 0})
    value = os.urandom(record_bytes)
    latencies: list[tuple[float, float]] = []
    is_done = threading.Event()

    def note(due: float, error: KafkaError | None, _message: object) -> None:
        assert error is None, error
        latencies.append((due, time.monotonic() - due))

    def send() -> None:
        due = time.monotonic()
        number = 0
        while not is_done.is_set():
            producer.produce(TOPIC, value, partition=number % PARTITIONS, on_delivery=partial(note, due))
            number += 1
            due += 1 / RECORDS_PER_SECOND
            while (left := due - time.monotonic()) > 0:
                producer.poll(max(left, 0.001))
        assert producer.flush(WITHIN) == 0

    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(send)
        try:
            yield latencies
        finally:
            is_done.set()
        sending.result()


def _p99_ms(latencies: list[tuple[float, float]], begin: float, end: float) -> float:
    times = sorted(latency for due, latency in latencies if begin <= due < end)
    return 1e3 * times[len(times) * 99 // 100]
