"""A broker with 1,024 open files divides them among its ports, and follows the network configs while it runs."""

import contextlib
import json
import resource
import struct

import pytest

import wire
from system.harness.node import after_shell
from system.harness.raw_requests import fetch, frame, metadata, response
from until import until

WITHIN = 40


@pytest.mark.timeout(240)
def test_connection_limits_apply_and_change_at_run_time(start_node, report):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    node = start_node(wrapper=after_shell("ulimit -n 1024"))
    for part in (_all_ports_are_full, _per_address, _sizes, _idle):
        with contextlib.ExitStack() as stack:
            part(node, report, stack)


def _configure(node, configs):
    """IncrementalAlterConfigs for the default of all brokers."""
    entries = b"".join(wire.string(name) + b"\0" + wire.string(value) for name, value in configs.items())
    body = struct.pack(">ibhi", 1, 4, 0, len(configs)) + entries + b"\0"
    with node.connect() as connection:
        altered = _ask(connection, frame(44, 0, body))
    assert altered[12:14] == b"\0\0", altered


def _ask(connection, request):
    with contextlib.suppress(ConnectionError):
        connection.sendall(request)
    return response(connection)


def _fill(node, stack, host):
    """Connects from one address until the broker refuses. Returns how many it has served."""
    served = 0
    while _ask(stack.enter_context(node.connect(host)), metadata()):
        served += 1
    return served


def _all_ports_are_full(node, report, stack):
    served = _fill(node, stack, 2)
    report.check("one client gets seven eighths of 470 connections", served == 411, served)
    node.wait_problem("411 Kafka connections of one client", within=WITHIN)

    node.run("topic", "create", "jobs", "-p", "24")
    node.post("/consumers", json.dumps({"topic": "jobs", "consumer": "workers", "shared": True}).encode())
    workers = [stack.enter_context(node.connect(1, "http")) for _ in range(85)]
    for worker in workers:
        worker.sendall(b"POST /topics/jobs/leases?consumer=workers&wait_ms=30000 HTTP/1.1\r\nHost: h\r\n\r\n")
    until("85 workers wait", lambda: node.metric('flotilla_limit_used{limit="http_waiting"}') == 85, WITHIN, 0.2)
    for _ in workers:
        node.post("/topics/jobs/messages", b"job")
    leased = [b'"receipt"' in worker.makefile("rb").read() for worker in workers]
    report.check("beside it, 85 HTTP workers wait, and each gets a job", all(leased), sum(leased))


def _per_address(node, report, stack):
    overrides = "localhost:100,127.0.0.3:5,127.0.0.4:0"
    _configure(node, {"max.connections.per.ip": "3", "max.connections.per.ip.overrides": overrides})
    _configure(node, {"max.connections": "50"})
    until("the broker has the configs", lambda: node.metric("flotilla_kafka_connections_limit") == 50, WITHIN, 0.2)
    until("earlier connections are closed", lambda: node.metric("flotilla_kafka_connections") == 0, WITHIN, 0.2)
    served = [_fill(node, stack, host) for host in (2, 3, 4, 1)]
    report.check("each address gets its limit, until the broker has max.connections", served == [3, 5, 0, 42], served)
    node.wait_problem("raise max.connections.per.ip", within=WITHIN)


def _sizes(node, report, stack):
    def fetched():
        with node.connect() as connection:
            return len(_ask(connection, fetch("sizes", 1, 1 << 20)) or b"")

    until("earlier connections are closed", lambda: node.metric("flotilla_kafka_connections") == 0, WITHIN, 0.2)
    for _ in range(3):
        node.post("/topics/sizes/messages", bytes(1500))
    before, connection = fetched(), stack.enter_context(node.connect())
    _configure(node, {"fetch.max.bytes": "2000", "socket.request.max.bytes": "4096"})
    until("a Fetch returns one batch", lambda: 1500 < fetched() < 2000 < before, WITHIN)
    served = [bool(_ask(connection, frame(3, 4, struct.pack(">i", 0) + bytes(size)))) for size in (4000, 4100)]
    report.check("socket.request.max.bytes applies to a connection that was open", served == [True, False], served)


def _idle(node, report, stack):
    connection = stack.enter_context(node.connect())
    _ask(connection, metadata())
    _configure(node, {"connections.max.idle.ms": "2000"})
    report.check("so does connections.max.idle.ms", response(connection) is None)
