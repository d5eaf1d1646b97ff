"""While a follower copies a backlog, the records of another topic wait behind only a small part of that backlog."""

import time
from statistics import median

import pytest
from confluent_kafka import KafkaException

from report import Report
from shaped.client import WITHIN, Client
from shaped.network import Network
from shaped.nodes import Nodes
from until import until

pytestmark = [pytest.mark.long, pytest.mark.needs("root", "ip", "tc"), pytest.mark.timeout(600)]

MBIT = 50
PARTITIONS = 12
BACKLOG_BYTES = 150_000_000
BACKLOG_RECORD_BYTES = 100_000
# After this much of the backlog, the leader has filled its queues.
RAMP_BYTES = 10_000_000
RECORD_BYTES = 30_000
SAMPLES = 5
# What the link carries in one second.
MOST_BYTES_AHEAD = MBIT * 1e6 / 8


def test_a_record_passes_the_backlog(network: Network, cluster: Nodes, client: Client, report: Report) -> None:
    client.create("backlog", [[1, 2, 3]] * PARTITIONS)
    # Each commit needs broker 3, as with three replicas while broker 2 is down.
    client.create("live", [[1, 3]])
    client.send("live", 1)

    cluster.brokers[3].terminate(WITHIN)
    client.send("backlog", BACKLOG_RECORD_BYTES, BACKLOG_BYTES // BACKLOG_RECORD_BYTES, PARTITIONS)

    network.limit(MBIT)
    start = network.received(3)
    cluster.brokers[3].start()
    until("the backlog flows", lambda: network.received(3) - start > RAMP_BYTES, WITHIN)
    until("broker 1 leads", lambda: client.is_settled("live"), WITHIN, every=0.2, ignoring=KafkaException)
    client.send("live", 1)

    ahead = []
    latencies = []
    for _ in range(SAMPLES):
        before = network.received(3)
        begin = time.monotonic()
        client.send("live", RECORD_BYTES)
        latencies.append(time.monotonic() - begin)
        ahead.append(network.received(3) - before)

    report.note(f"a record of 30 kB at {MBIT} Mbit/s", f"{median(latencies):.2f} s behind {median(ahead) / 1e6:.1f} MB")
    assert median(ahead) <= MOST_BYTES_AHEAD
    assert network.received(3) - start < BACKLOG_BYTES, "the follower has caught up before the last record"
