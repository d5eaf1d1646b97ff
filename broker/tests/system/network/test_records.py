"""Records that need longer than an election timeout to cross a link are sent once, and cause no election."""

import pytest

from report import Report
from shaped.client import Client
from shaped.network import Network
from shaped.nodes import Nodes

from .meter import Meter

pytestmark = [pytest.mark.long, pytest.mark.needs("root", "ip", "tc"), pytest.mark.timeout(600)]

BROKERS = [1, 2, 3]
FOLLOWERS = 2
MOST_TRAFFIC = 1.2
# Bytes a second for the nodes' heartbeats and this test's requests for metrics: 3 % of the slowest link.
BACKGROUND = 40_000
# The rate of the links in Mbit/s, and the size of the record.
STEPS = [(200, 8_000_000), (100, 8_000_000), (20, 2_000_000), (10, 1_000_000), (10, 8_000_000)]


def test_large_records_beside_idle_partitions(network: Network, cluster: Nodes, client: Client, report: Report) -> None:
    client.create("idle", [[1, 2, 3], [2, 3, 1], [3, 1, 2]] * 8)
    topic = Topic(network, cluster, client, report)

    for mbit, size in STEPS:
        topic.replicate(mbit, size, count=1)


def test_one_saturated_partition(network: Network, cluster: Nodes, client: Client, report: Report) -> None:
    Topic(network, cluster, client, report).replicate(mbit=20, size=10_000, count=2_000)


class Topic:
    """One partition, which broker 1 leads."""

    def __init__(self, network: Network, cluster: Nodes, client: Client, report: Report) -> None:
        self._network = network
        self._cluster = cluster
        self._client = client
        self._report = report

        client.create("orders", [BROKERS])
        client.send("orders", 1)
        self._written = 1
        self._elections = cluster.elections()

    def replicate(self, mbit: int, size: int, count: int) -> None:
        self._network.limit(mbit)
        self._written += size * count
        meter = Meter(self._network, BROKERS, FOLLOWERS * size * count, MOST_TRAFFIC, BACKGROUND)
        is_acknowledged = self._client.begin("orders", size, count)

        try:
            meter.wait("all replicas store the records", lambda: is_acknowledged() and self._is_replicated())
            # This record waits behind any repeats that are still queued.
            meter.wait("the next record is stored", self._client.begin("orders", 20_000))
        finally:
            elections = self._cluster.elections() - self._elections
            self._report.note(f"{count:,} x {size:,} bytes at {mbit} Mbit/s", f"{meter}, {elections} elections")

        assert elections == 0

    def _is_replicated(self) -> bool:
        stored = {self._cluster.metric("flotilla_log_bytes", broker) for broker in BROKERS}
        return len(stored) == 1 and min(stored) >= self._written
