"""Compares producing over HTTP with the Kafka port. Both have 64 requests in flight, each with one record."""

import os
import re
import selectors
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from statistics import median

import flow
from stage import Stage

from . import loads, side, traffic

CONNECTIONS = 64
SMALL_BYTES = 100
PARTITIONS = 6
LENGTH = re.compile(rb"content-length: (\d+)\r\n")


class Connection(traffic.Connection):
    def answers(self) -> Iterator[bytes]:
        """Yields the head of the response once all of it is there."""
        self.receive()
        head, ends, body = self._received.partition(b"\r\n\r\n")
        if ends and len(body) >= int(LENGTH.search(head + ends)[1]):
            self._received = b""
            yield head


def post(
    address: str, topic: str, tls: ssl.SSLContext | None, seconds: float, size: int = loads.RECORD_BYTES
) -> flow.Load:
    """Like `traffic.closed_loop`. As Go and curl do, it sends no `Connection` header, and reconnects when it must."""
    head = f"POST /topics/{topic}/messages HTTP/1.1\r\nHost: h\r\nUser-Agent: bench\r\nContent-Length: {size}\r\n\r\n"
    request = head.encode() + os.urandom(size)
    with ExitStack() as stack:
        ready, records, waiting = stack.enter_context(selectors.DefaultSelector()), 0, CONNECTIONS

        def connect() -> socket.socket:
            connection = stack.enter_context(closing(Connection(address, topic, tls)))
            return ready.register(connection.socket, selectors.EVENT_READ, connection).fileobj

        sockets = [connect() for _ in range(CONNECTIONS)]
        begin = time.monotonic()
        for one in sockets:
            one.sendall(request)
        while waiting:
            for key, _ in ready.select():
                for answer in key.data.answers():
                    if not answer.startswith(b"HTTP/1.1 201"):
                        raise flow.Refused(answer.decode())
                    records += 1
                    if is_closed := b"connection: close" in answer:
                        ready.unregister(key.fileobj).data.close()
                    if time.monotonic() < begin + seconds:
                        (connect() if is_closed else key.fileobj).sendall(request)
                    else:
                        waiting -= 1
        return flow.Load(records, time.monotonic() - begin, [])


def ways(one: side.Side) -> dict[str, Callable[[float], flow.Load]]:
    """The loads on a new topic with one partition."""
    topic = one.create_topic(1)
    (leader,) = topic.leaders
    other = next(http for kafka, http in one.http.items() if kafka != leader)
    senders = [(leader, [0])] * CONNECTIONS
    return {
        "the Kafka port": lambda seconds: traffic.closed_loop(topic, loads.batch(1), senders, seconds, one.tls),
        "HTTP, at the leader": lambda seconds: post(one.http[leader], topic.name, one.tls, seconds),
        "HTTP, at another broker": lambda seconds: post(other, topic.name, one.tls, seconds),
    }


def small_ways(one: side.Side) -> dict[str, Callable[[float], flow.Load]]:
    """Small records without a key, for a new topic whose partitions have different leaders."""
    topic = one.create_topic(PARTITIONS)
    batch = flow.Batch(os.urandom(SMALL_BYTES), 1)
    address = next(iter(one.http.values()))
    return {
        "the Kafka port, pipelined": lambda seconds: traffic.pipelined(topic, batch, CONNECTIONS, seconds, one.tls),
        "HTTP, at one broker": lambda seconds: post(address, topic.name, one.tls, seconds, SMALL_BYTES),
    }


def measure(seconds: float, rounds: int) -> str:
    tables = {
        f"{SMALL_BYTES} bytes to {PARTITIONS} partitions. Target without TLS: at least 0.5": small_ways,
        f"{loads.RECORD_BYTES} bytes to one partition": ways,
    }
    return "\n\n".join(f"{title}\n\n{compare(make, seconds, rounds)}" for title, make in tables.items())


def compare(make: Callable[[side.Side], dict[str, Callable[[float], flow.Load]]], seconds: float, rounds: int) -> str:
    """The first load that `make` returns is that of the Kafka port."""
    lines = ["| | TLS | records/s | of the Kafka port's | the servers' CPU for a record |", "|---|---|---|---|---|"]
    peak = 0
    for is_encrypted in (False, True):
        with Stage("bench") as stage:
            one = side.flotilla("Flotilla", stage, is_encrypted=is_encrypted)
            runs = make(one)
            samples: dict[str, list[loads.Sample]] = {name: [] for name in runs}
            for run in runs.values():
                run(seconds / 10)
            for number in range(rounds):
                for name in list(runs)[:: -1 if number % 2 else 1]:
                    side.settle([one])
                    samples[name].append(loads.timed(one, lambda run=runs[name]: run(seconds)))
            peak = max(peak, one.peak_memory_bytes())
        rates = {name: median(sample.rate for sample in taken) for name, taken in samples.items()}
        for name, rate in rates.items():
            share, cpu = rate / next(iter(rates.values())), median(sample.server_us for sample in samples[name])
            lines.append(f"| {name} | {'yes' if is_encrypted else 'no'} | {rate:,.0f} | {share:.2f} | {cpu:.0f} µs |")
    return "\n".join([*lines, "", f"The most memory of a server: {peak / 1e6:.0f} MB"])
