"""Clients on plain sockets for loads of small requests. Each runs in one thread, and checks every answer."""

import random
import selectors
import socket
import ssl
import struct
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from itertools import cycle, islice

import flow
import wire

# Bytes of a partition in the answer to a Produce request.
PRODUCED_BYTES = 30

# A connection to an address, and the partitions in each of its requests.
Sender = tuple[str, list[int]]


class Connection:
    def __init__(self, address: str, topic: str, tls: ssl.SSLContext | None = None) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=flow.WITHIN)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.topic = topic
        self._received = b""

    def close(self) -> None:
        self.socket.close()

    def receive(self) -> None:
        more = self.socket.recv(1 << 16)
        if not more:
            raise ConnectionError("closed by the broker")
        self._received += more

    def answers(self) -> Iterator[bytes]:
        """Reads once, and yields the answers that are complete."""
        self.receive()
        while len(self._received) >= (end := 4 + int.from_bytes(self._received[:4], "big")):
            answer, self._received = self._received[4:end], self._received[end:]
            yield answer

    def answer(self) -> bytes:
        while True:
            for answer in self.answers():
                return answer

    def check_produced(self, answer: bytes, partitions: int) -> None:
        for nth in range(partitions):
            (error,) = struct.unpack_from(">h", answer, 18 + len(self.topic) + PRODUCED_BYTES * nth)
            if error:
                raise flow.Refused(f"Produce: Kafka error code {error}")


def closed_loop(
    topic: flow.Topic, batch: flow.Batch, senders: Sequence[Sender], seconds: float, tls: ssl.SSLContext | None = None
) -> flow.Load:
    """Each sender keeps one request in flight, with the batch for its partitions."""
    with ExitStack() as stack:
        ready, records, waiting = stack.enter_context(selectors.DefaultSelector()), 0, len(senders)
        for address, partitions in senders:
            connection = stack.enter_context(closing(Connection(address, topic.name, tls)))
            request = wire.produce_request(topic.name, dict.fromkeys(partitions, batch.bytes))
            ready.register(connection.socket, selectors.EVENT_READ, (connection, request, len(partitions)))
        begin = time.monotonic()
        for key in ready.get_map().values():
            key.fileobj.sendall(key.data[1])
        while waiting:
            for key, _ in ready.select():
                connection, request, partitions = key.data
                for answer in connection.answers():
                    connection.check_produced(answer, partitions)
                    records += partitions * batch.records
                    if time.monotonic() < begin + seconds:
                        connection.socket.sendall(request)
                    else:
                        waiting -= 1
        return flow.Load(records, time.monotonic() - begin, [])


def pipelined(
    topic: flow.Topic, batch: flow.Batch, in_flight: int, seconds: float, tls: ssl.SSLContext | None = None
) -> flow.Load:
    """Keeps `in_flight` requests in flight, on one connection to each leader. Each has the batch for one partition."""
    partitions = sorted(partition for led in topic.leaders.values() for partition in led)
    window = [partitions[nth % len(partitions)] for nth in range(in_flight)]
    with ExitStack() as stack:
        ready = stack.enter_context(selectors.DefaultSelector())
        for address, led in topic.leaders.items():
            connection = stack.enter_context(closing(Connection(address, topic.name, tls)))
            requests = [wire.produce_request(topic.name, {one: batch.bytes}) for one in window if one in led]
            ready.register(connection.socket, selectors.EVENT_READ, (connection, requests, cycle(requests)))

        begin = time.monotonic()
        for key in ready.get_map().values():
            key.fileobj.sendall(b"".join(key.data[1]))

        sent = in_flight
        answered = 0
        while answered < sent:
            for key, _ in ready.select():
                connection, _, requests = key.data
                answers = list(connection.answers())
                for answer in answers:
                    connection.check_produced(answer, 1)
                answered += len(answers)
                if time.monotonic() < begin + seconds:
                    connection.socket.sendall(b"".join(islice(requests, len(answers))))
                    sent += len(answers)
        return flow.Load(answered * batch.records, time.monotonic() - begin, [])


def scattered(topic: flow.Topic, producers: int, batches: int) -> list[Sender]:
    """Senders for producers with keys: each has a connection to every leader, and a few random partitions there."""
    rng = random.Random(0)
    leaders = [leader for leader in topic.leaders.items() for _ in range(producers)]
    return [(address, rng.sample(led, min(batches, len(led)))) for address, led in leaders]
