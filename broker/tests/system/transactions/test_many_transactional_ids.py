"""Gives the coordinators a million transactional ids, as Flink does over time, and measures the brokers' memory.

First the ids spread over all coordinators. Then, in a new cluster, all go to one, which must forget the oldest ones.
"""

import os
import selectors
import socket
import struct
import time
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

import wire
from cluster import Cluster
from node_metrics import Metrics
from report import Report
from transactions import raw

from . import views

IDS = int(os.environ.get("E2E_TRANSACTIONAL_IDS", 1_000_000))
STORE_MIB = 64
# Logs, snapshots and the allocator take memory besides the store.
SLACK = 4
CONNECTIONS = 200
INIT_PRODUCER_ID, TIMEOUT_MS = 22, 1000


@pytest.mark.long
@pytest.mark.endurance
@pytest.mark.timeout(1800)
def test_a_million_transactional_ids_fit_in_memory(stage, report):
    names = [f"orders-sink-of-a-flink-job-{number % 16}-{number}" for number in range(IDS)]
    cluster = Cluster(stage, over_http=True).start().wait_ready()
    _measure(report, cluster, "all coordinators", names, raw.STATE_PARTITIONS)
    cluster.kill_all()

    cluster = Cluster(stage, managers=(104,), brokers=(4, 5, 6), over_http=True)
    for process in cluster.brokers.values():
        # A full store forgets no id that is younger than this.
        process.argv += ["--transaction-max-timeout", "10"]
    cluster.start().wait_ready()
    _measure(report, cluster, "one coordinator", list(map(_in_first_partition, names)), 1)


def _in_first_partition(name: str) -> str:
    code = raw.java_hash(name)
    return name + next(it for it in map(chr, range(ord("0"), ord("z"))) if raw.state_partition(it, code) == 0)


def _measure(report: Report, cluster: Cluster, label: str, names: list[str], stores: int) -> None:
    raw.coordinator(cluster, "any")
    leaders = cluster.wait_led(raw.STATE, raw.STATE_PARTITIONS)
    cluster.wait_no_problems("with the topic of transactions")
    before = {node: process.status("VmRSS") for node, process in cluster.brokers.items()}
    begin = time.monotonic()
    answers = list(_initialize(cluster, leaders, names))
    seconds = time.monotonic() - begin
    is_fresh = len({producer for producer, _ in answers}) == IDS and {epoch for _, epoch in answers} == {0}
    report.check(f"{label}: each of {IDS:,} ids gets a new producer id with epoch 0", is_fresh, f"in {seconds:.0f} s")

    estimate = max(Metrics([port]).sum("transaction_store_bytes") for port in cluster.queue_port.values()) / 2**20
    law = f"{label}: the stores stay within {STORE_MIB} MiB each"
    report.check(law, 0 < estimate <= stores * STORE_MIB, f"{estimate:.0f} MiB in all")
    for field, when in (("VmRSS", "at the end"), ("VmHWM", "at its peak")):
        growth = [(process.status(field) - before[node]) / 1024 for node, process in cluster.brokers.items()]
        report.note(f"{label}: growth of each broker's RSS {when}", ", ".join(f"{mib:.0f} MiB" for mib in growth))
    report.check(f"{label}: the RSS grows by less than {SLACK} times that", max(growth) < SLACK * stores * STORE_MIB)

    topic = views.create(cluster, "after")
    producer = raw.Producer(cluster, _in_first_partition(topic), topic, timeout_ms=10_000)
    producer.write(raw.unkeyed("kept"))
    producer.finish(True)
    report.check_none(f"{label}: a new id still commits", views.differs(cluster, topic, ["kept"]))


def _initialize(cluster: Cluster, leaders: dict[int, int], names: list[str]) -> Iterator[tuple[int, int]]:
    """Sends InitProducerId for each name, over many connections. Yields each producer id and epoch."""
    waiting: dict[int, list[str]] = {node: [] for node in cluster.brokers}
    for name in names:
        waiting[leaders[raw.state_partition(name)]].append(name)
    idle: dict[int, list[socket.socket]] = {node: [] for node in cluster.brokers}
    asked: dict[socket.socket, str] = {}
    with ExitStack() as stack, selectors.DefaultSelector() as selector:
        for node in (node for node in idle for _ in range(CONNECTIONS)):
            idle[node].append(stack.enter_context(socket.create_connection(("127.0.0.1", cluster.kafka_port[node]))))
            selector.register(idle[node][-1], selectors.EVENT_READ, node)
        while asked or any(waiting.values()):
            for node, connections in idle.items():
                while connections and waiting[node]:
                    connection, name = connections.pop(), waiting[node].pop()
                    asked[connection] = name
                    connection.sendall(_request(name))
            ready = selector.select(raw.WITHIN)
            assert ready, f"{len(asked)} requests get no response"
            for key, _ in ready:
                *_, error, producer, epoch = struct.unpack(">iiihqh", key.fileobj.recv(24, socket.MSG_WAITALL))
                name = asked.pop(key.fileobj)
                idle[key.data].append(key.fileobj)
                if error:
                    assert error in raw.PASSING, f"{name}: error {error}"
                    waiting[raw.coordinator(cluster, name)].append(name)
                else:
                    yield producer, epoch


def _request(name: str) -> bytes:
    request = struct.pack(">hhih", INIT_PRODUCER_ID, 0, 0, -1) + wire.string(name) + struct.pack(">i", TIMEOUT_MS)
    return struct.pack(">i", len(request)) + request
