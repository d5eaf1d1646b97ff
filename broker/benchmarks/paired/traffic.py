"""Clients on plain sockets for loads of small requests. Each runs in one thread, and checks every answer."""

import random
import select
import selectors
import socket
import ssl
import struct
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from itertools import cycle, islice

import flow
import wire

# Bytes of a partition in the answer to a Produce request.
PRODUCED_BYTES = 30
NO_SESSION, NEW_SESSION = -1, 0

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


class Consumer(Connection):
    """Reads partition 0, and names `idle` further partitions. In a session, it names those only once."""

    def __init__(self, address: str, topic: str, idle: int = 0, session: bool = False) -> None:
        super().__init__(address, topic)
        self._idle, self._session, self._epoch = idle, 0, NEW_SESSION if session else NO_SESSION
        self._idle_fields = b"".join(_partition(1 + nth, 0, flow.MAX_PARTITION_BYTES) for nth in range(idle))

    def ask(self, offset: int, max_bytes: int = flow.MAX_PARTITION_BYTES) -> None:
        idle = self._idle if self._epoch <= NEW_SESSION else 0
        body = struct.pack(">hhih", flow.FETCH, flow.FETCH_VERSION, 0, -1)
        body += struct.pack(">iiiibiii", -1, flow.MAX_WAIT_MS, 1, flow.MAX_BYTES, 0, self._session, self._epoch, 1)
        body += wire.string(self.topic) + struct.pack(">i", 1 + idle) + _partition(0, offset, max_bytes)
        body += (self._idle_fields if idle else b"") + struct.pack(">i", 0) + wire.string("")
        self.socket.sendall(struct.pack(">i", len(body)) + body)

    def high_watermark(self, answer: bytes) -> int | None:
        """That of partition 0. `None` if the answer does not name it."""
        error, session, topics = struct.unpack_from(">hii", answer, 8)
        if error:
            raise flow.Refused(f"Fetch: Kafka error code {error}")
        if self._epoch != NO_SESSION:
            assert session, "the broker declines the fetch session"
            self._session, self._epoch = session, self._epoch + 1
        at = 24 + len(self.topic)
        for _ in range(struct.unpack_from(">i", answer, at - 4)[0] if topics else 0):
            partition, error, end, _, _, _, _, length = struct.unpack_from(">ihqqqiii", answer, at)
            if error:
                raise flow.Refused(f"Fetch of partition {partition}: Kafka error code {error}")
            if partition == 0:
                return end
            at += 42 + max(0, length)
        return None


def _partition(number: int, offset: int, max_bytes: int) -> bytes:
    return struct.pack(">iiqqi", number, -1, offset, -1, max_bytes)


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


def paced(topic: flow.Topic, batch: flow.Batch, rate: int, seconds: float, consume: bool) -> flow.Load:
    """Sends a record at fixed times, whatever the answers do. A latency ends when a consumer has the record, or without
    `consume` at its acknowledgement."""
    (address,) = topic.leaders
    request = wire.produce_request(topic.name, {0: batch.bytes})
    with closing(Connection(address, topic.name)) as producer, closing(Consumer(address, topic.name)) as consumer:
        producer.socket.sendall(request)
        first = producer.answer()
        producer.check_produced(first, 1)
        offset = 1 + struct.unpack_from(">q", first, 20 + len(topic.name))[0]
        sockets = [producer.socket, consumer.socket] if consume else [producer.socket]
        if consume:
            consumer.ask(offset)
        total, sent, latencies, in_flight = max(1, int(rate * seconds)), 0, [], deque()
        begin = time.monotonic()
        while len(latencies) < total:
            wait = max(0, begin + sent / rate - time.monotonic()) if sent < total else flow.WITHIN
            readable, arrived = select.select(sockets, [], [], wait)[0], 0
            for answer in producer.answers() if producer.socket in readable else ():
                producer.check_produced(answer, 1)
                arrived += not consume
            for answer in consumer.answers() if consumer.socket in readable else ():
                # An answer has room for a thousand records, so it reaches the high watermark.
                end = consumer.high_watermark(answer)
                arrived, offset = arrived + end - offset, end
                consumer.ask(offset)
            now = time.monotonic()
            latencies += [now - in_flight.popleft() for _ in range(arrived)]
            if sent < total and now >= begin + sent / rate:
                producer.socket.sendall(request)
                in_flight.append(now)
                sent += 1
        return flow.Load(total, time.monotonic() - begin, latencies)


def fetch_singly(topic: flow.Topic, stored: int, idle: int, session: bool, seconds: float) -> flow.Load:
    """Reads the `stored` batches of partition 0 again and again, one with each request."""
    (address,) = topic.leaders
    with closing(Consumer(address, topic.name, idle, session)) as consumer:
        requests, begin = 0, time.monotonic()
        while time.monotonic() < begin + seconds or not requests:
            consumer.ask(requests % stored, max_bytes=1)
            # The log is longer if a new leader refused some of the batches, so that all were sent again.
            assert (consumer.high_watermark(consumer.answer()) or 0) >= stored
            requests += 1
        return flow.Load(requests, time.monotonic() - begin, [])
