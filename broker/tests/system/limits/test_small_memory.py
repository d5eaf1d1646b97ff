"""A node in a cgroup of 512 MiB has far more than that to receive and send. It must slow clients down, and live."""

import contextlib
import json
import os
import resource
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import zstandard

import wire
from stage import binary, run
from system.harness.node import after_shell
from system.harness.raw_requests import fetch, metadata, response
from until import until

MIB = 1 << 20
LIMIT = 512 * MIB
TOPIC, PARTITIONS, WIDE = "large", 8, 200
ERROR_AT = 18 + len(TOPIC)


@pytest.mark.timeout(600)
def test_a_node_stays_within_512_mib(stage, start_node, report):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    try:
        cgroup = _make_cgroup()
    except OSError as why:
        report.skip(f"cannot make a memory cgroup, which needs root, and with version 2 a delegated controller: {why}")
        return
    try:
        node = start_node(wrapper=after_shell(f"echo $$ > {cgroup}/cgroup.procs"))
        _tells_its_memory(node, report)
        for load in (_producers, _consumers, _benchmark, _lagging_consumers, _greedy_clients):
            try:
                load(node, report)
            finally:
                report.require(f"it is not killed by {load.__name__[1:].replace('_', ' ')}", node.process.alive)
            report.note("the most resident memory so far", f"{node.process.status('VmHWM') >> 10} MiB")
    finally:
        stage.kill_all()
        until("the cgroup is removed", lambda: cgroup.rmdir() is None, 10, ignoring=OSError)


def _make_cgroup():
    """A child of the cgroup of this process, with the limit and without swap."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    own = {controllers: path.lstrip("/") for _, controllers, path in lines}
    if "memory" in own:
        parent = Path("/sys/fs/cgroup/memory", own["memory"])
        limit, swap = "memory.limit_in_bytes", "memory.swappiness"
    else:
        parent, limit, swap = Path("/sys/fs/cgroup", own[""]), "memory.max", "memory.swap.max"
    cgroup = parent / f"flotilla-e2e-{os.getpid()}"
    cgroup.mkdir()
    try:
        (cgroup / limit).write_text(str(LIMIT))
    except OSError:
        cgroup.rmdir()
        raise
    with contextlib.suppress(OSError):
        (cgroup / swap).write_text("0")
    return cgroup


def _tells_its_memory(node, report):
    def checked(*flags):
        return json.loads(run([*node.wrapper, binary("flotilla"), "config", "check", "--json", *flags]).stdout)[
            "memory"
        ]

    found = [checked(), checked("--memory", "300MiB")]
    expected = [{"value": "512MiB", "source": "default: the cgroup's limit"}, {"value": "300MiB", "source": "--memory"}]
    report.check("config check says which memory counts", found == expected, found)
    report.check(
        "so do the log and the metrics",
        "memory_mib=512 " in node.process.log_since() and node.metric("flotilla_memory_limit_bytes") == LIMIT,
    )


def _all_at_once(node, request, connections, each):
    """Each connection sends the request several times, and then reads. Returns the first 64 bytes of all responses."""

    def client(_):
        with node.connect() as connection:
            for _ in range(each):
                connection.sendall(request)
            return [(response(connection) or b"")[:64] for _ in range(each)]

    with ThreadPoolExecutor(connections) as pool:
        return [one for responses in pool.map(client, range(connections)) for one in responses]


def _produce(batch, partitions=(0,), topic=TOPIC):
    return wire.produce_request(topic, dict.fromkeys(partitions, batch), timeout_ms=120_000)


def _batch(size):
    return wire.record_batch(os.urandom(size), int(time.time() * 1000))


def _zeros(size):
    """A batch that is tiny until it is decompressed, with a window as large as its record."""
    record = b"\0\0\0\1" + wire._varint(size) + bytes(size + 1)
    parameters = zstandard.ZstdCompressionParameters(window_log=26)
    packed = zstandard.ZstdCompressor(compression_params=parameters).compress(wire._varint(len(record)) + record)
    now = int(time.time() * 1000)
    return wire.sealed_batch(struct.pack(">hiqqqhii", 4, 0, now, now, -1, -1, -1, 1) + packed)


def _producers(node, report):
    node.run("topic", "create", TOPIC, "-p", str(PARTITIONS), "-c", "max.message.bytes=15MiB")
    node.run("produce", TOPIC, "first", "-p", "0")
    for what, request, connections, each in [
        ("batches of 1 MB", _produce(_batch(1_000_000)), 400, 2),
        ("requests of 8 batches of 256 KiB", _produce(_batch(256 << 10), range(PARTITIONS)), 50, 2),
        ("batches of 15 MB", _produce(_batch(15_000_000), [1]), 20, 1),
        ("batches that decompress to 60 MiB", _produce(_zeros(60 * MIB), [2]), 20, 1),
    ]:
        errors = {one[ERROR_AT : ERROR_AT + 2] for one in _all_at_once(node, request, connections, each)}
        report.check(f"{connections} producers of {what} all succeed", errors == {b"\0\0"}, errors)


def _consumers(node, report):
    responses = _all_at_once(node, fetch(TOPIC, PARTITIONS, 50 * MIB), 100, 1)
    report.check("100 consumers that each ask for 50 MiB all get a response", all(responses))


def _benchmark(node, _report):
    node.run("bench", "--seconds", "5", "--partitions", "64")


def _lagging_consumers(node, report):
    """Each partition of each request is a short read on a blocking thread, and each such thread keeps a heap."""
    node.run("topic", "create", "wide", "-p", str(WIDE))
    node.run("produce", "wide", "first", "-p", str(WIDE - 1))
    _all_at_once(node, _produce(_batch(1000), range(WIDE), "wide"), 4, 20)
    # These batches push the small batches out of the log's cache.
    _all_at_once(node, _produce(_batch(1_000_000)), 4, 8)

    before = node.process.status("Threads")
    responses = _all_at_once(node, fetch("wide", WIDE, 1100, session=True), 100, 3)
    started = node.process.status("Threads") - before
    report.check(f"100 consumers of {WIDE} partitions all get responses", all(responses))
    report.check("their reads share few threads", started <= 64 + 2 * os.cpu_count(), f"{started} new threads")


def _greedy_clients(node, report):
    node.run("topic", "create", "empty")
    node.post("/consumers", json.dumps({"topic": TOPIC, "consumer": "reader"}).encode())
    posted = f"POST /topics/{TOPIC}/messages HTTP/1.1\r\nHost: h\r\nContent-Length: 4000000\r\n\r\n".encode()
    read = f"GET /topics/{TOPIC}/messages?consumer=reader&partition=0 HTTP/1.1\r\nHost: h\r\n\r\n".encode()
    kinds = [
        ("kafka", 400, struct.pack(">i", 30 * MIB) + bytes(20 * MIB)),
        ("kafka", 400, struct.pack(">i", MIB) + bytes(MIB - 1)),
        ("kafka", 200, fetch(TOPIC, PARTITIONS, 50 * MIB) * 8),
        ("kafka", 100, fetch("wide", WIDE, 1100, session=True) * 30),
        ("kafka", 100, metadata(40_000) * 8),
        ("kafka", 20, metadata(199_000) * 2),
        ("kafka", 2500, fetch("empty", 1, MIB, wait_ms=60_000) + metadata() * 64),
        ("http", 300, posted + bytes(3_999_999)),
        ("http", 200, read),
        ("http", 200, b"GET /metrics HTTP/1.1\r\nHost: h\r\n\r\n"),
    ]
    with contextlib.ExitStack() as stack:
        unsent = {}
        for port, count, data in kinds:
            for number in range(count):
                connection = stack.enter_context(node.connect(2 + number % 20, port))
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 << 10)
                connection.setblocking(False)
                unsent[connection] = memoryview(data)
        end = time.monotonic() + 20
        while time.monotonic() < end and node.process.alive:
            _send_some(unsent)
            time.sleep(0.02)
        report.check(
            "beside greedy clients from 20 addresses, metrics are served",
            node.metric("flotilla_kafka_connections") > 2500,
        )
    node.run("produce", "wide", "last", "-p", "0")
    until(
        "it has released their memory", lambda: node.metric('flotilla_queue_bytes{queue="kafka_fetched"}') == 0, 90, 1
    )


def _send_some(unsent):
    for connection, data in list(unsent.items()):
        try:
            unsent[connection] = data[connection.send(data) :]
        except BlockingIOError:
            continue
        except OSError:
            unsent[connection] = data[:0]
        if not unsent[connection]:
            del unsent[connection]
