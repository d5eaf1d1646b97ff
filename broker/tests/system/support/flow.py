"""Writes and reads whole batches on plain sockets, with next to no work for each record.

A client library takes longer for a record than a server does, so it hides which server is faster. Both loads use a thread
and a connection for each leader, as client libraries do. They look at each answer, but not at the records.
"""

import socket
import ssl
import struct
import threading
import time

import wire

WITHIN = 120  # seconds for an answer
IN_FLIGHT = 5  # requests on a connection, as in Kafka's Java producer
FETCH, FETCH_VERSION = 1, 11
# The defaults of Kafka's Java consumer.
MAX_WAIT_MS, MIN_BYTES, MAX_BYTES, MAX_PARTITION_BYTES = 500, 1, 50 << 20, 1 << 20


class Topic:
    """A topic whose partitions all have leaders. `find_leaders` maps the address of each leader to its partitions."""

    def __init__(self, name, find_leaders, tls=None):
        self.name = name
        self.tls = tls
        self.find_leaders = find_leaders
        self.leaders = find_leaders()


class Refused(Exception):
    """A broker answered with an error, for example because it does not lead a partition any more."""


class Load:
    """What all threads of a load did."""

    def __init__(self, records, seconds, latencies):
        self.records = records
        self.seconds = seconds
        self.latencies = latencies

    @property
    def rate(self):
        return self.records / self.seconds


class Batch:
    """A batch of equal records, which can be sent any number of times."""

    def __init__(self, value, records):
        self.records = records
        self.bytes = wire.record_batch(value, int(time.time() * 1000), records)


def write(topic, batch, seconds):
    """Sends the batch to all partitions with acks=all, again and again."""
    return _run(_Writer, topic, seconds, batch)


def write_singly(topic, batch, seconds):
    """Like `write`, but waits for each response before it sends the next request, and measures the latencies."""
    return _run(_SingleWriter, topic, seconds, batch)


def write_each(topic, batches):
    """Sends each of these batches, which are bytes, once to all partitions. The result counts batches as records."""
    return _run(_ListWriter, topic, 0, batches)


def read(topic, seconds):
    """Reads all partitions from their first to their last record, again and again."""
    return _run(_Reader, topic, seconds)


def catch_up(topic: Topic, batch: Batch, seconds: float) -> Load:
    """Like `read`, for a topic that contains only copies of `batch`. It reads the whole topic at least once.

    It checks only the last batch of each partition in a response, so small batches do not slow the client down.
    """
    return _run(_EqualBatchReader, topic, seconds, batch)


def follow(topic: Topic, batch: Batch, seconds: float) -> Load:
    """Like `catch_up`, but reads the topic only once, and then waits at its end for new records."""
    return _run(_Follower, topic, seconds, batch)


def _run(load, topic, seconds, *what):
    loads = [load(address, topic.name, partitions, *what) for address, partitions in topic.leaders.items()]
    for load in loads if topic.tls else ():
        load.encrypt(topic.tls)
    begin = time.monotonic()
    threads = [threading.Thread(target=load.run, args=(begin + seconds,), daemon=True) for load in loads]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    for load in loads:
        load.socket.close()
        if load.error:
            raise load.error
    latencies = [latency for load in loads for latency in load.latencies]
    return Load(sum(load.records for load in loads), time.monotonic() - begin, latencies)


class _Connection:
    def __init__(self, address, topic, partitions):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=WITHIN)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.topic = topic
        self.partitions = partitions
        self.answer = bytearray(1 << 16)
        self.records = 0
        self.latencies = []
        self.error = None
        self.receive_flags = socket.MSG_WAITALL

    def encrypt(self, tls: ssl.SSLContext) -> None:
        self.socket = tls.wrap_socket(self.socket, server_hostname=self.socket.getpeername()[0])
        self.receive_flags = 0  # A TLS socket accepts no flags.

    def run(self, end):
        try:
            self.until(end)
        except Exception as error:  # The main thread raises it.
            self.error = error

    def take(self):
        """Receives an answer. Returns its bytes; the next answer overwrites them."""
        (length,) = struct.unpack(">i", self._exactly(4))
        if len(self.answer) < length:
            self.answer = bytearray(length)
        return self._exactly(length)

    def _exactly(self, count):
        view, got = memoryview(self.answer)[:count], 0
        while got < count:
            more = self.socket.recv_into(view[got:], count - got, self.receive_flags)
            if not more:
                raise ConnectionError("closed by the broker in the middle of an answer")
            got += more
        return view


class _Producer(_Connection):
    def check(self, answer):
        for nth in range(len(self.partitions)):
            # After the correlation id, one topic with its name, and the number of partitions.
            _, error = struct.unpack_from(">ih", answer, 14 + len(self.topic) + 30 * nth)
            if error:
                raise Refused(f"Produce: Kafka error code {error}")


class _ListWriter(_Producer):
    def __init__(self, address, topic, partitions, batches):
        super().__init__(address, topic, partitions)
        self.batches = batches

    def until(self, _end):
        for nth in range(len(self.batches) + IN_FLIGHT):
            if nth >= IN_FLIGHT:
                self.check(self.take())
                self.records += len(self.partitions)
            if nth < len(self.batches):
                batches = dict.fromkeys(self.partitions, self.batches[nth])
                self.socket.sendall(wire.produce_request(self.topic, batches, timeout_ms=WITHIN * 1000))


class _Writer(_Producer):
    def __init__(self, address, topic, partitions, batch):
        super().__init__(address, topic, partitions)
        self.request = wire.produce_request(topic, dict.fromkeys(partitions, batch.bytes), timeout_ms=WITHIN * 1000)
        self.records_each = batch.records * len(partitions)

    def until(self, end):
        for _ in range(IN_FLIGHT):
            self.socket.sendall(self.request)
        waiting = IN_FLIGHT
        while waiting:
            self.check(self.take())
            waiting -= 1
            self.records += self.records_each
            if time.monotonic() < end:
                self.socket.sendall(self.request)
                waiting += 1


class _SingleWriter(_Writer):
    def until(self, end):
        while (begin := time.monotonic()) < end or not self.records:
            self.socket.sendall(self.request)
            self.check(self.take())
            self.latencies.append(time.monotonic() - begin)
            self.records += self.records_each


class _Reader(_Connection):
    def __init__(self, address, topic, partitions):
        super().__init__(address, topic, partitions)
        self.offsets = dict.fromkeys(partitions, 0)

    def until(self, end):
        while time.monotonic() < end:
            self.socket.sendall(self.request())
            self.look(self.take())

    def request(self):
        # No session: each request names all partitions, as librdkafka does.
        head = struct.pack(">hhih", FETCH, FETCH_VERSION, 0, -1)
        head += struct.pack(">iiiibii", -1, MAX_WAIT_MS, MIN_BYTES, MAX_BYTES, 0, 0, -1)
        parts = (
            struct.pack(">iiqqi", partition, -1, offset, -1, MAX_PARTITION_BYTES)
            for partition, offset in self.offsets.items()
        )
        topic = struct.pack(">i", 1) + wire.string(self.topic) + struct.pack(">i", len(self.offsets)) + b"".join(parts)
        body = head + topic + struct.pack(">i", 0) + wire.string("")
        return struct.pack(">i", len(body)) + body

    def look(self, answer):
        _, _, error, _, _, name = struct.unpack_from(">iihiih", answer)
        if error:
            raise Refused(f"Fetch: Kafka error code {error}")
        at = 20 + name
        (count,) = struct.unpack_from(">i", answer, at)
        at += 4
        for _ in range(count):
            partition, error, end, _, _, aborted = struct.unpack_from(">ihqqqi", answer, at)
            if error:
                raise Refused(f"Fetch of partition {partition}: Kafka error code {error}")
            assert aborted <= 0, "there are no transactions"
            length = max(0, struct.unpack_from(">i", answer, at + 38)[0])
            at += 42
            self.batches(partition, answer[at : at + length])
            at += length
            if self.offsets[partition] == end:
                self.offsets[partition] = 0

    def batches(self, partition, data):
        """Moves the partition's offset past all whole batches. Kafka cuts the last one."""
        at, wanted = 0, self.offsets[partition]
        while at + 61 <= len(data):
            offset, length = struct.unpack_from(">qi", data, at)
            at += 12 + length
            if at <= len(data):
                (last,) = struct.unpack_from(">i", data, at - length + 11)
                self.records += offset + last + 1 - max(wanted, offset)
                wanted = offset + last + 1
        self.offsets[partition] = wanted


class _EqualBatchReader(_Reader):
    def __init__(self, address: str, topic: str, partitions: list[int], batch: Batch) -> None:
        super().__init__(address, topic, partitions)
        self.batch = batch
        self.begun: set[int] = set()

    def until(self, end: float) -> None:
        while time.monotonic() < end or not self.records:
            self.read_once()

    def read_once(self) -> None:
        self.offsets = dict.fromkeys(self.partitions, 0)
        self.begun.clear()
        deadline = time.monotonic() + WITHIN

        while self.offsets:
            if time.monotonic() > deadline:
                raise TimeoutError(f"{len(self.offsets)} partitions of {self.topic} were not read within {WITHIN} s")
            self.socket.sendall(self.request())
            self.look(self.take())
            # At the end of a partition, `look` sets its offset back to 0.
            self.offsets = {number: at for number, at in self.offsets.items() if at or number not in self.begun}

    def batches(self, partition: int, data: memoryview) -> None:
        size = len(self.batch.bytes)
        whole = len(data) // size
        if not whole:
            return

        (last,) = struct.unpack_from(">q", data, (whole - 1) * size)
        expected = self.offsets[partition] + (whole - 1) * self.batch.records
        if last != expected:
            raise ValueError(f"partition {partition} returned a batch at offset {last}, and not at {expected}")

        self.begun.add(partition)
        self.offsets[partition] += whole * self.batch.records
        self.records += whole * self.batch.records


class _Follower(_EqualBatchReader):
    def until(self, end: float) -> None:
        self.reached = dict(self.offsets)
        while time.monotonic() < end:
            self.socket.sendall(self.request())
            self.look(self.take())
            # At the end of a partition, `look` sets its offset back to 0.
            self.offsets = dict(self.reached)

    def batches(self, partition: int, data: memoryview) -> None:
        super().batches(partition, data)
        self.reached[partition] = self.offsets[partition]
