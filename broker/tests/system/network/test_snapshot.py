"""A broker that was down receives a large snapshot of group offsets over a slow link."""

import itertools
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, TopicPartition

from report import Report
from shaped.client import WITHIN, Client
from shaped.network import Network
from shaped.nodes import Nodes
from until import until

from .meter import Meter

pytestmark = [pytest.mark.long, pytest.mark.needs("root", "ip", "tc"), pytest.mark.timeout(600)]

MBIT = 10
SNAPSHOT_BYTES = 16 << 20
MOST_TRAFFIC = 1.2
# Long metadata stands in for many offsets.
METADATA_BYTES = 4_000
PARTITIONS = 50
GROUPS = SNAPSHOT_BYTES // (PARTITIONS * METADATA_BYTES) + 1
# The partitions of __consumer_offsets.
COORDINATORS = 24


def test_a_snapshot_crosses_the_link_once(network: Network, cluster: Nodes, client: Client, report: Report) -> None:
    groups = itertools.cycle(itertools.islice(_groups_of_one_coordinator(), GROUPS))
    client.create("orders", [[1]] * PARTITIONS)
    _commit(client, next(groups))
    cluster.wait_ready()
    cluster.brokers[3].terminate(WITHIN)

    def has_replaced_log() -> int:
        _commit(client, next(groups))
        return min(_needed_snapshot_bytes(cluster.data(broker)) for broker in (1, 2))

    size = until("a snapshot replaces the start of the log", has_replaced_log, 2 * WITHIN, every=0)

    network.limit(MBIT)
    meter = Meter(network, [3], size, MOST_TRAFFIC)
    cluster.brokers[3].start()
    meter.wait("the snapshot arrives", lambda: _has_received_snapshot(cluster))

    report.note(f"a snapshot at {MBIT} Mbit/s", str(meter))


def _groups_of_one_coordinator() -> Iterator[str]:
    """Java's hash code of a group's name selects the coordinator. These names are too short for an overflow."""
    for number in itertools.count(1000):
        name = str(number)
        code = sum(ord(letter) * 31**power for power, letter in enumerate(reversed(name)))
        if code % COORDINATORS == 0:
            yield name


def _commit(client: Client, group: str) -> None:
    offsets = [TopicPartition("orders", it, 0, os.urandom(METADATA_BYTES // 2).hex()) for it in range(PARTITIONS)]

    def is_committed() -> bool:
        futures = client.admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, offsets)])
        return not any(partition.error for partition in futures[group].result().topic_partitions)

    until(f"group {group} commits", is_committed, WITHIN, ignoring=KafkaException)


def _needed_snapshot_bytes(data: Path) -> int:
    """The size of the large snapshot, or 0 while a smaller snapshot or the first segment could serve a follower."""
    with suppress(FileNotFoundError):
        for group in data.glob("groups/*"):
            size = min((snapshot.stat().st_size for snapshot in group.glob("*.state")), default=0)
            if size >= SNAPSHOT_BYTES and not (group / f"{1:020}.seg").exists():
                return size
    return 0


def _has_received_snapshot(cluster: Nodes) -> bool:
    with suppress(OSError):  # The broker is still starting.
        return cluster.metric("flotilla_snapshots_received_total", 3) > 0
    return False
