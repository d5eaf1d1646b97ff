"""Sends a million malformed requests to a broker, over thousands of connections.

Most of them are Produce requests with a damaged batch, which the broker must answer. The last request of each connection
is one that it cannot answer, so it must close the connection. The fuzz targets in `broker/fuzz` try more
kinds of damage, without a network.

`E2E_FRAMES=N` sends that many, `E2E_SEED=N` repeats the choices of a run.
"""

import os
import random
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import text
import verify
import wire
from clients import PythonProducer, read_all
from cluster import Cluster

TITLE = "malformed requests from thousands of connections"
FRAMES = int(os.environ.get("E2E_FRAMES", "1000000"))
SECONDS = 120 + FRAMES // 2_000
PER_CONNECTION = 250
AT_A_TIME = 8
DAMAGED_BATCHES = 2_000
GROWTH_KIB = 64 * 1024
TOPIC = "lines"
# The broker checks a batch before it looks for the partition. So none of these batches gets into a log.
MISSING = 7


def play(stage, report):
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    chance = random.Random(seed)
    cluster = Cluster(stage, managers=(101,), brokers=(1,)).start().wait_ready()
    cluster.create_topic(TOPIC, 1, replicas=1)
    cluster.wait_led(TOPIC, 1)
    broker = cluster.brokers[1]
    answered = [_damaged_batch(chance) for _ in range(DAMAGED_BATCHES)]
    port = cluster.kafka_port[1]

    def talk(_):
        with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
            connection.sendall(b"".join(chance.choices(answered, k=PER_CONNECTION - 1)))
            _await_answers(connection, PER_CONNECTION - 1)
            connection.sendall(_unanswerable(chance))
            return connection.recv(1) == b""

    with ThreadPoolExecutor(AT_A_TIME) as pool:
        list(pool.map(talk, range(AT_A_TIME * 10)))  # The first requests allocate what the later ones use again.
        before = broker.status("VmHWM")
        begin = time.monotonic()
        talks = list(pool.map(talk, range(FRAMES // PER_CONNECTION)))
    seconds = time.monotonic() - begin
    report.check(
        f"each of {len(talks) * PER_CONNECTION} malformed requests is answered or closes its connection",
        all(talks),
        f"{talks.count(False)} of {len(talks)} connections got more answers; {seconds:.1f} s",
    )
    grown = broker.status("VmHWM") - before
    report.check("the broker's memory has grown by less than 64 MiB", grown < GROWTH_KIB, f"{grown} KiB")
    _serves(report, cluster)


def _damaged_batch(chance):
    """A Produce request whose batch has up to three wrong bytes. Often its length and its CRC are right."""
    batch = wire.record_batch(b"value", int(time.time() * 1000))
    at = 21 if chance.random() < 0.8 else 0
    damaged = bytearray(batch[at:])
    for _ in range(chance.randint(1, 3)):
        damaged[chance.randrange(len(damaged))] = chance.randrange(256)
    return wire.produce_request(TOPIC, {MISSING: wire.sealed_batch(bytes(damaged)) if at else bytes(damaged)}, 1)


def _unanswerable(chance):
    """A request that the broker cannot answer."""
    body = chance.choice(
        (
            struct.pack(">hhi", 99, 0, 1) + chance.randbytes(100),  # There is no such API.
            struct.pack(">hhih", 3, 1, 1, -1) + b"\x7f\xff\xff\xff",  # Metadata about 2^31 topics.
            struct.pack(">hhih", 3, 9, 1, -1) + b"\0\xff\xff\xff\xff\x0f",  # The same in the flexible format.
            struct.pack(">hhih", 0, 7, 1, 1000) + chance.randbytes(100),  # The client's name is longer than the request.
            wire.produce_request(TOPIC, {MISSING: b""}, 1)[4:-6],  # A request that is cut off.
        )
    )
    return struct.pack(">i", len(body)) + body


def _await_answers(connection, count):
    """Reads this many answers. Each one begins with its length."""
    answers, at = bytearray(), 0
    while count:
        piece = connection.recv(1 << 16)
        if not piece:
            raise ConnectionError(f"closed, although {count} requests should be answered")
        answers += piece
        while at + 4 <= len(answers) and count:
            end = at + 4 + int.from_bytes(answers[at : at + 4], "big")
            if end > len(answers):
                break
            at, count = end, count - 1


def _serves(report, cluster):
    lines = text.numbered("client", 2_000)
    client = PythonProducer(cluster.bootstrap, TOPIC, lines, 2_000)
    client.start()
    client.finish(within=60)
    acknowledged = [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
    read = read_all(cluster.bootstrap, TOPIC, 1)
    report.check_none("then a client writes and reads", [*verify.problems(read, acknowledged, complete=lines, sent=lines)])


@pytest.mark.timeout(SECONDS)
def test_brokers_survive_malformed_requests(stage, report):
    play(stage, report)
