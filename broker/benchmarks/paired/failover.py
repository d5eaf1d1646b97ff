"""Compares how fast two builds replace a broker that was killed or frozen."""

import random
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from statistics import fmean, mode

import wire
from cluster import NOT_YET, Cluster
from stage import Stage
from until import until

from .side import WITHIN

TOPIC = "orders"
# Each partition draws its own election timeout, so the mean of many partitions varies less than one failover.
PARTITIONS = 24
FAULTS = ("kill", "freeze")
# Spreads the faults over the period of the nodes' pings.
MAX_LOAD_SECONDS = 0.25


def rounds(programs: Path, count: int) -> Iterator[tuple[str, float, float]]:
    """Starts both clusters. Yields the name of a figure, our value and theirs, for each round."""
    with Stage("bench") as our_stage, Stage("bench-other") as their_stage:
        ours = Failovers(our_stage, None)
        theirs = Failovers(their_stage, programs)

        order = random.sample([ours, theirs], 2)
        for _ in range(count):
            order.reverse()
            for fault in FAULTS:
                taken = {one: 1e3 * one.measure(fault) for one in order}
                yield f"failover after a {fault}: ms until a record is acknowledged", taken[ours], taken[theirs]


class Failovers:
    def __init__(self, stage: Stage, programs: Path | None) -> None:
        self._cluster = Cluster(stage)
        for node in self._cluster.nodes:
            self._cluster.install(node, programs)

        self._cluster.start().wait_ready().create_topic(TOPIC, PARTITIONS)
        self._cluster.wait_no_problems("at the start")

    def measure(self, fault: str) -> float:
        """Hits the broker that leads the most partitions. Returns the mean seconds until they accept records."""
        end = time.monotonic() + random.uniform(0, MAX_LOAD_SECONDS)
        while True:
            served = self._write(list(self._cluster.brokers), set(range(PARTITIONS)))
            if time.monotonic() >= end:
                break

        victim = mode(leader for leader, _ in served.values())
        led = {partition for partition, (leader, _) in served.items() if leader == victim}
        survivors = [broker for broker in self._cluster.brokers if broker != victim]
        process = self._cluster.brokers[victim]
        hit, revive = (process.kill, process.start) if fault == "kill" else (process.pause, process.resume)

        begin = time.monotonic()
        hit()
        seconds = fmean(at - begin for _, at in self._write(survivors, led).values())

        revive()
        until(f"broker {victim} is back", lambda: self._is_back(victim), WITHIN, ignoring=NOT_YET)
        return seconds

    def _write(self, brokers: list[int], partitions: set[int]) -> dict[int, tuple[int, float]]:
        """Offers each partition a record at all brokers. Returns which broker has acknowledged it, and when."""
        served: dict[int, tuple[int, float]] = {}

        with ExitStack() as stack:
            connections = {it: stack.enter_context(wire.Connection(self._cluster.kafka(it))) for it in brokers}

            def is_served() -> bool:
                for broker, connection in connections.items():
                    if missing := partitions - served.keys():
                        accepted = connection.produce_to_all(TOPIC, missing, b"a record")
                        served.update(dict.fromkeys(accepted, (broker, time.monotonic())))
                return len(served) == len(partitions)

            until("all partitions accept records", is_served, WITHIN, every=0.002)
        return served

    def _is_back(self, broker: int) -> bool:
        [topic] = [it for it in self._cluster.metadata(self._cluster.kafka(broker))["topics"] if it["topic"] == TOPIC]
        return all(it["leader"] >= 0 and len(it["isrs"]) == len(it["replicas"]) for it in topic["partitions"])
