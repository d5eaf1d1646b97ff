"""Measures the slowest write while every sync of three nodes is slow, as on overloaded shared storage.

The data is in memory, and the clusters mostly wait for their delayed syncs, so they run side by side.
"""

import multiprocessing
import os
import time
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from confluent_kafka import KafkaError, Producer

from paired import slow_disk
from paired.targets import HEAD, Row
from stage import Stage
from system.harness.nodes import Nodes

SYNCS_MS = (100, 400, 800)
MOST_SYNCS = 10
PARTITIONS = 12
# New partitions prolong the next fold of the journal, because it must sync their files and directories.
IDLE_PARTITIONS = 48
RECORDS_PER_SECOND = 50
RECORD_BYTES = 65_536
# The disks become slow one after the other.
ONSET_SECONDS = {3: 2, 2: 4, 1: 6}
SLOW_SECONDS = 60


class SlowNodes(Nodes):
    """Three nodes. The syncs of a node are slow once its marker exists."""

    def __init__(self, stage: Stage, sync_ms: int) -> None:
        super().__init__(stage, 3, restore_after=300)
        self.markers = {node: stage.dir / f"slow-{node}" for node in ONSET_SECONDS}
        self._wrapper = slow_disk.wrapper(stage.dir, sync_ms)

    def _configure(self, node: int) -> None:
        super()._configure(node)
        self[node].data = self.stage.memory_directory() / f"data-{node}"
        self[node].wrapper = ["env", f"SLOW_WHILE={self.markers[node]}", *self._wrapper]


def measure(rounds: int) -> str:
    with ProcessPoolExecutor(len(SYNCS_MS), multiprocessing.get_context("fork")) as pool:
        results = [list(pool.map(_slowest_write, SYNCS_MS)) for _ in range(rounds)]

    rows = []
    for sync_ms, seconds in zip(SYNCS_MS, zip(*results, strict=True), strict=True):
        limit = MOST_SYNCS * sync_ms / 1000
        what = f"the slowest write if every sync takes {sync_ms / 1000:g} s: s"
        rows.append(str(Row(what, list(seconds), f"at most {limit:g}", max(seconds) <= limit)))
    return "\n".join(HEAD + rows)


def _slowest_write(sync_ms: int) -> float:
    with Stage("bench-slow-syncs") as stage, SlowNodes(stage, sync_ms) as nodes:
        nodes.run("topic", "create", "orders", "--partitions", PARTITIONS, "--replicas", 3)
        nodes.run("topic", "create", "idle", "--partitions", IDLE_PARTITIONS, "--replicas", 3)
        nodes.wait_healthy()
        return max(_produce(nodes))


def _produce(nodes: SlowNodes) -> list[float]:
    """Returns the seconds from the planned time of each record until its acknowledgement."""
    config = {"bootstrap.servers": nodes.bootstrap, "enable.idempotence": True, "linger.ms": 0, "log_level": 0}
    producer = Producer(config)
    value = os.urandom(RECORD_BYTES)
    latencies = []

    def note(planned: float, error: KafkaError | None, _message: object) -> None:
        assert error is None, error
        latencies.append(time.monotonic() - planned)

    # The producer's first connections are not measured.
    for partition in range(PARTITIONS):
        producer.produce("orders", value, partition=partition)
    assert producer.flush(60) == 0

    begin = time.monotonic()
    for number in range(SLOW_SECONDS * RECORDS_PER_SECOND):
        for node, onset in ONSET_SECONDS.items():
            if number == onset * RECORDS_PER_SECOND:
                nodes.markers[node].touch()

        planned = begin + number / RECORDS_PER_SECOND
        while (left := planned - time.monotonic()) > 0:
            producer.poll(max(left, 0.001))
        producer.produce("orders", value, partition=number % PARTITIONS, on_delivery=partial(note, planned))
        producer.poll(0)

    assert producer.flush(120) == 0
    return latencies
