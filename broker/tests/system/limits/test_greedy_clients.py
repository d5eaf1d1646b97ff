"""Opens more connections than a broker may have open files. The broker must keep running.

Earlier idle connections could use up the usual limit of 1,024 open files. When the next topic needed new files, the
broker took the error for a broken disk and stopped.
"""

import json
import socket
import struct
from pathlib import Path

import pytest

import text
import verify
import wire
from clients import PythonProducer, read_all
from cluster import Cluster
from until import until

TITLE = "greedy clients"
SECONDS = 120
OPEN_FILES = 1024
IDLE = 1100
# The test closes this many idle connections again, over all brokers.
ROOM = 60
TOPIC, PARTITIONS = "lines", 12


def play(stage, report):
    cluster = Cluster(stage)
    for process in cluster.nodes.values():
        process.argv = ["sh", "-c", f'ulimit -n {OPEN_FILES} && exec "$@"', "sh", *process.argv]
    cluster.start().wait_ready()
    _use_up_descriptors(cluster, report)
    _leave_fetches_unread(cluster, report)


def _leave_fetches_unread(cluster, report):
    """One address asks for much more than a broker's memory for responses, and reads nothing."""
    topic, batches, limit = "large", 40, 50 << 20
    cluster.create_topic(topic, 1)
    leader = cluster.wait_led(topic, 1)[0]
    with wire.Connection(cluster.kafka(leader)) as connection:
        again = connection.repeat(topic, 0, b"x" * 500_000)
        for _ in range(batches):
            again()
    header = struct.pack(">hhi", 1, 4, 0) + wire.string("e2e")
    partition = wire.string(topic) + struct.pack(">iiqi", 1, 0, 0, limit)
    fetch = header + struct.pack(">iiiibi", -1, 0, 1, limit, 0, 1) + partition

    def offenders():
        return [line for line in json.loads(cluster.manager("status", "--json").stdout)["problems"] if "share" in line]

    address, unread = ("127.0.0.1", cluster.kafka_port[leader]), []
    try:
        for _ in range(64):
            unread.append(socket.create_connection(address, timeout=10, source_address=("127.0.0.2", 0)))
            unread[-1].sendall((struct.pack(">i", len(fetch)) + fetch) * 8)
        until("status names the offender", lambda: any("client 127.0.0.2 " in line for line in offenders()), 30)
        read = read_all(cluster.bootstrap, topic, 1)
        report.check(
            "another address reads while the offender still holds its share",
            len(read[0]) >= batches and any("client 127.0.0.2 " in line for line in offenders()),
        )
    finally:
        for one in unread:
            one.close()
    until("status names no offender any more", lambda: not offenders(), 30)


def _use_up_descriptors(cluster, report):
    idle = []
    try:
        for broker in cluster.brokers:
            address = ("127.0.0.1", cluster.kafka_port[broker])
            idle += [socket.create_connection(address, timeout=10) for _ in range(IDLE)]
        # When a broker closes a connection, it has accepted as many as it will.
        until("the brokers close connections", lambda: any(_is_closed(one) for one in idle), 30)
        taken = {node: _open_files(process) for node, process in cluster.brokers.items()}
        for one in [one for one in idle if not _is_closed(one)][:: IDLE // ROOM]:
            one.close()  # Make room for the clients below.
        _produce(cluster, report)
    finally:
        for one in idle:
            one.close()
    report.check(
        f"with {IDLE} idle connections, each broker keeps files for its log",
        all(process.alive for process in cluster.brokers.values()),
        f"open files at the worst moment: {taken}, allowed {OPEN_FILES}",
    )


def _produce(cluster, report):
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    lines = text.numbered("client", 2_000)
    client = PythonProducer(cluster.bootstrap, TOPIC, lines, 2_000)
    client.start()
    client.finish(within=60)
    acknowledged = [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
    read = read_all(cluster.bootstrap, TOPIC, PARTITIONS)
    report.check_none(
        "meanwhile a client creates, writes and reads a topic",
        [*verify.problems(read, acknowledged, complete=lines, sent=lines)],
    )


def _is_closed(connection):
    connection.setblocking(False)
    try:
        return connection.recv(1, socket.MSG_PEEK) == b""
    except BlockingIOError:
        return False
    except OSError:
        return True


def _open_files(process):
    return len(list(Path(f"/proc/{process.pid}/fd").iterdir()))


@pytest.mark.timeout(SECONDS)
def test_greedy_clients_do_not_stop_other_clients(stage, report):
    play(stage, report)
