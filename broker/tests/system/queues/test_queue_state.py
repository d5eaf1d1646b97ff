"""The tagged field that reads and installs a share group's state. Backups contain the same JSON."""

import json
import socket
import struct
import time
from typing import Any

import pytest
from confluent_kafka import Producer, TopicCollection
from confluent_kafka.admin import AdminClient

from cluster import Cluster
from job_queue.queue import WITHIN, Queue, same, soon, values
from report import Report
from stage import Stage

TAG = 10_012
DESCRIBE = (90, 0)
ACKNOWLEDGE = (79, 1)
INVALID_REQUEST = 42
NAME = "mail"
# Half of them exceed the default limit on delayed jobs, and their state exceeds the limit on other tagged fields.
JOBS = 24_000


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def _text(text: str) -> bytes:
    return _varint(len(text) + 1) + text.encode()


def _call(cluster: Cluster, api: tuple[int, int], body: bytes, tagged: bytes) -> bytes:
    """Returns the response after its throttle time."""
    request = struct.pack(">hhihb", *api, 1, -1, 0) + body + b"\1" + _varint(TAG) + _varint(len(tagged)) + tagged
    host, port = cluster.bootstrap.rsplit(":", 1)

    with socket.create_connection((host, int(port)), WITHIN) as connection, connection.makefile("rb") as reader:
        connection.sendall(struct.pack(">i", len(request)) + request)
        (size,) = struct.unpack(">i", reader.read(4))
        return reader.read(size)[9:]


def _read(cluster: Cluster, group: str = NAME) -> dict[str, Any] | None:
    response = _call(cluster, DESCRIBE, b"\2" + _text(group) + b"\2" + _text(NAME) + b"\2" + bytes(6), b"")
    _, state = json.loads(response[response.index(b"[0,") :])
    return {**state, "reset": 0} if state else None


def _install(cluster: Cluster, state: object) -> int:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    found = admin.describe_topics(TopicCollection([NAME]))[NAME].result().topic_id
    topic_id = struct.pack(">qq", found.get_most_significant_bits(), found.get_least_significant_bits())

    sender = _text(NAME) + _text("operator") + struct.pack(">i", -(2**31))
    body = sender + b"\2" + topic_id + b"\2" + bytes(4) + b"\1\0\0"
    return int.from_bytes(
        _call(cluster, ACKNOWLEDGE, body, json.dumps(state, separators=(",", ":")).encode())[:2], "big"
    )


def test_the_largest_state_of_an_ordered_queue_fits_into_a_request(stage: Stage) -> None:
    cluster = Cluster(stage, managers=(101,), brokers=(1,), over_http=True).start().wait_ready()
    assert Queue(cluster, NAME, NAME).send("POST", "/queues", name=NAME, replicas=1, ordered=True)[0] == 201

    blocked = [[1, {"open": 0}], [1, "settled"]] * (200_000 + 10_000)
    delayed = [[1, {"delayed": [1, 1_800_000_000_000]}], [1, "settled"]] * 50_000
    assert _install(cluster, {"reset": 0, "start": 0, "runs": blocked + delayed}) == 0


@pytest.mark.timeout(300)
def test_the_state_of_a_full_queue_is_installed_and_read(stage: Stage, report: Report) -> None:
    cluster = Cluster(stage, managers=(101,), brokers=(1,), over_http=True).start().wait_ready()
    queue = Queue(cluster, NAME, NAME)
    status, answer = queue.send("POST", "/queues", name=NAME, replicas=1)
    assert status == 201, answer

    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for number in range(JOBS):
        producer.produce(NAME, str(number).encode(), partition=0)
    assert producer.flush(WITHIN) == 0

    tomorrow_ms = int(time.time() + 86_400) * 1_000
    pairs = [[1, {"delayed": [0, tomorrow_ms]}], [1, "settled"]] * (JOBS // 2 - 2)
    state = {"reset": 0, "start": 1, "runs": [[1, {"open": 2}], *pairs, [1, {"open": 0}], [1, "cancelled"]]}
    for attempt in ("first", "second"):
        soon(report, f"the {attempt} installation succeeds", lambda: _install(cluster, state), 0)
        same(report, "and the leader reports that state", _read(cluster), state)

    leased = queue.lease(10, wait_ms=20_000)
    same(report, "only the due job before the read position runs", values(leased), ["1"])
    queue.ack(accept=leased)

    same(report, "an unknown group has no state", _read(cluster, "unknown"), None)
    same(report, "an invalid state is refused", _install(cluster, {"start": "x"}), INVALID_REQUEST)

    _install(cluster, {"reset": 0, "start": -5, "runs": [[0, {"open": 1}], *[[2**64 - 1, "settled"]] * 2]})
    soon(report, "a state ends with the partition", lambda: _read(cluster), {"reset": 0, "start": JOBS})
    queue.add(["new"], partition=0)
    same(report, "so a new job runs", values(queue.lease(wait_ms=20_000)), ["new"])
