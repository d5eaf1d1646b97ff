"""Produce requests as bytes, and a Kafka connection that sends them.

Libraries do not show which bytes on which socket answer which record. This connection does. It uses Produce version 7
with acks=all. Each batch has one uncompressed record and no producer id. With Fetch version 4 it finds out how batches
are compressed. Kafka's protocol guide has the formats.
"""

import itertools
import socket
import struct
import threading
import time

PRODUCE, PRODUCE_VERSION = 0, 7
FETCH, FETCH_VERSION = 1, 4
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
_POLYNOMIAL = 0x82F63B78  # CRC-32C (Castagnoli), reflected


def _table():
    for byte in range(256):
        crc = byte
        for _ in range(8):
            crc = (crc >> 1) ^ (_POLYNOMIAL if crc & 1 else 0)
        yield crc


_TABLE = tuple(_table())


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc = _TABLE[(crc ^ byte) & 0xFF] ^ (crc >> 8)
    return crc ^ 0xFFFFFFFF


def _varint(number):
    zigzag = (number << 1) ^ (number >> 63)
    out = bytearray()
    while zigzag > 0x7F:
        out.append(zigzag & 0x7F | 0x80)
        zigzag >>= 7
    out.append(zigzag)
    return bytes(out)


def record_batch(value, timestamp_ms, count=1):
    """A batch (magic 2) of equal records without keys."""
    covered = struct.pack(">hiqqqhii", 0, count - 1, timestamp_ms, timestamp_ms, -1, -1, -1, count)
    for nth in range(count):
        record = b"\0" + _varint(0) + _varint(nth) + _varint(-1) + _varint(len(value)) + value + _varint(0)
        covered += _varint(len(record)) + record
    return sealed_batch(covered)


def sealed_batch(covered):
    """A batch with a right length and a right CRC. `covered` are the bytes from the attributes on."""
    after_length = struct.pack(">ibI", -1, 2, crc32c(covered)) + covered
    return struct.pack(">qi", 0, len(after_length)) + after_length


def string(text):
    data = text.encode()
    return struct.pack(">h", len(data)) + data


def produce_request(topic, batches, correlation=0, timeout_ms=30_000, acks=-1):
    """A request with one batch for each partition of a topic, with its length in front."""
    body = (
        struct.pack(">hhi", PRODUCE, PRODUCE_VERSION, correlation)
        + string("e2e")
        + struct.pack(">hhii", -1, acks, timeout_ms, 1)
        + string(topic)
        + struct.pack(">i", len(batches))
        + b"".join(struct.pack(">ii", partition, len(batch)) + batch for partition, batch in batches.items())
    )
    return struct.pack(">i", len(body)) + body


class ProduceError(Exception):
    def __init__(self, code):
        super().__init__(f"Kafka error code {code}")
        self.code = code


class Connection:
    """A connection to the leader of a partition."""

    def __init__(self, address, within=30):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=within)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.local_port = self.socket.getsockname()[1]
        self.ids = itertools.count(1)

    def close(self):
        self.socket.close()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def produce(self, topic, partition, value, timeout_ms=30_000):
        """Sends one record and waits for the answer. Returns its offset and the seconds that it took."""
        correlation = next(self.ids)
        request = self._request(topic, partition, value, correlation, timeout_ms)
        begin = time.monotonic()
        self.socket.sendall(request)
        answer = self._frame()
        seconds = time.monotonic() - begin
        return self._offset(answer, correlation, topic), seconds

    def produce_to_all(self, topic, partitions, value):
        """Sends one record to each partition, in one request. Returns the partitions that have acknowledged it."""
        batch = record_batch(value, int(time.time() * 1000))
        self.socket.sendall(produce_request(topic, dict.fromkeys(partitions, batch), next(self.ids)))
        answer, begin = self._frame(), 14 + len(topic)  # After the topic and the number of partitions.
        answers = struct.iter_unpack(">ihqqq", answer[begin : begin + 30 * len(partitions)])
        return {partition for partition, error, *_ in answers if not error}

    def repeat(self, topic, partition, value):
        """Sends one record. Returns a function that waits for the answer, then sends the same record again."""
        request = self._request(topic, partition, value, next(self.ids), 30_000)
        self.socket.sendall(request)
        error_at = 22 + len(topic) - 4

        def again():
            if any(self._frame()[error_at : error_at + 2]):
                raise ProduceError("in an answer")
            self.socket.sendall(request)

        return again

    def fill(self, topic, partition, value, count):
        """Sends `count` equal records, each in its own batch, without waiting between them."""
        request = self._request(topic, partition, value, next(self.ids), 120_000)
        many, rest = divmod(count, 256)
        pieces = itertools.chain(itertools.repeat(request * 256, many), [request * rest])
        sender = threading.Thread(target=lambda: [self.socket.sendall(piece) for piece in pieces], daemon=True)
        sender.start()
        answer_bytes, error_at = 52 + len(topic), 22 + len(topic)
        for _ in range(many):
            answers = self._exactly(256 * answer_bytes)
            if any(answers[error_at::answer_bytes]) or any(answers[error_at + 1 :: answer_bytes]):
                raise ProduceError("in one of many answers")
        self._exactly(rest * answer_bytes)
        sender.join()

    def codecs(self, topic, partition):
        """The compression of each batch, from the first one on, as far as one answer of 10 MB reaches."""
        most = 10_000_000
        body = (
            struct.pack(">hhi", FETCH, FETCH_VERSION, next(self.ids))
            + string("e2e")
            + struct.pack(">iiiibi", -1, 0, 0, most, 0, 1)
            + string(topic)
            + struct.pack(">iiqi", 1, partition, 0, most)
        )
        self.socket.sendall(struct.pack(">i", len(body)) + body)
        answer = self._frame()
        error, length = struct.unpack_from(">h20xi", answer, 22 + len(topic))
        assert error == 0, f"error code {error}"
        batches = answer[len(answer) - length :]
        while batches:
            (after_length,) = struct.unpack_from(">i", batches, 8)
            yield CODECS[batches[22] & 7]
            batches = batches[12 + after_length :]

    @staticmethod
    def _request(topic, partition, value, correlation, timeout_ms):
        batch = record_batch(value, int(time.time() * 1000))
        return produce_request(topic, {partition: batch}, correlation, timeout_ms)

    def _frame(self):
        (length,) = struct.unpack(">i", self._exactly(4))
        return self._exactly(length)

    def _exactly(self, count):
        data = bytearray()
        while len(data) < count:
            piece = self.socket.recv(count - len(data))
            if not piece:
                raise ConnectionError("closed by the broker in the middle of an answer")
            data += piece
        return bytes(data)

    @staticmethod
    def _offset(answer, correlation, topic):
        echoed, topics, name = struct.unpack_from(">iih", answer)
        assert (echoed, topics, name) == (correlation, 1, len(topic)), (
            f"not the answer to this request: {answer!r}"
        )
        _count, _partition, error, offset = struct.unpack_from(">iihq", answer, 10 + len(topic))
        if error:
            raise ProduceError(error)
        return offset
