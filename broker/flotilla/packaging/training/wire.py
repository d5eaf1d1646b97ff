"""Kafka's requests, responses and record batches, as far as the training needs them."""

import functools
import socket
import struct
import time
from collections.abc import Sequence
from typing import Any

TRANSACTIONAL = 0x10
NOW_MS = int(time.time() * 1000)


class Failed(Exception):
    """A step of the training did not have the expected result."""


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failed(f"{what}: expected {wanted}, but found {found}")


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc


CRC_TABLE = [crc_of_byte(byte) for byte in range(256)]


def batch(values: Sequence[bytes], has_keys: bool = False) -> bytes:
    """Returns a batch of a producer that is not idempotent."""
    records = b""
    for index, value in enumerate(values):
        key = b"\x10%08d" % index if has_keys else b"\x01"
        record = b"\0\0" + varint(2 * index) + key + varint(2 * len(value)) + value + b"\0"
        records += varint(2 * len(record)) + record

    return sealed(struct.pack(">hiqqqhii", 0, len(values) - 1, NOW_MS, NOW_MS, -1, -1, -1, len(values)) + records)


def stamped(original: bytes, producer: int, epoch: int, sequence: int, flags: int) -> bytes:
    """Returns the same records as a batch of an idempotent producer."""
    attributes = struct.pack(">h", original[22] | flags)
    return sealed(attributes + original[23:43] + struct.pack(">qhi", producer, epoch, sequence) + original[57:])


@functools.lru_cache
def sealed(body: bytes) -> bytes:
    crc = 0xFFFFFFFF
    for byte in body:
        crc = CRC_TABLE[crc & 255 ^ byte] ^ crc >> 8
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc ^ 0xFFFFFFFF) + body


def record_count(of_batch: bytes) -> int:
    return int.from_bytes(of_batch[57:61], "big")


class Connection:
    """Encodes and decodes either flexible versions, which have compact lengths and tagged fields, or older versions."""

    def __init__(self, stream: socket.socket, is_flexible: bool = True) -> None:
        self.stream = stream
        self.responses = stream.makefile("rb")
        self.is_flexible = is_flexible
        self.tags = b"\0" if is_flexible else b""
        self.response = b""
        self.position = 0

    def length(self, count: int, layout: str = ">i") -> bytes:
        return varint(count + 1) if self.is_flexible else struct.pack(layout, count)

    def string(self, text: str | None) -> bytes:
        return self.length(-1, ">h") if text is None else self.length(len(text), ">h") + text.encode()

    def array(self, *structs: bytes) -> bytes:
        return self.length(len(structs)) + b"".join(fields + self.tags for fields in structs)

    def send(self, api: int, version: int, body: bytes) -> None:
        request = struct.pack(">hhih8s", api, version, 0, 8, b"training") + self.tags + body + self.tags
        self.stream.sendall(struct.pack(">i", len(request)) + request)

    def receive(self) -> None:
        size = int.from_bytes(self.responses.read(4), "big")
        self.response = self.responses.read(size)
        if not size or len(self.response) < size:
            raise Failed("a broker closed the connection")

        self.position = 4
        self.skip_tags()

    def call(self, api: int, version: int, body: bytes) -> None:
        self.send(api, version, body)
        self.receive()

    def read(self, layout: str) -> tuple[Any, ...]:
        fields = struct.unpack_from(layout, self.response, self.position)
        self.position += struct.calcsize(layout)
        return fields

    def read_varint(self) -> int:
        byte = self.response[self.position]
        self.position += 1
        return byte if byte < 128 else byte & 127 | self.read_varint() << 7

    def read_length(self, layout: str = ">i") -> int:
        return max(0, self.read_varint() - 1 if self.is_flexible else int(self.read(layout)[0]))

    def read_bytes(self, size: int) -> bytes:
        self.position += size
        return self.response[self.position - size : self.position]

    def skip_string(self) -> None:
        self.read_bytes(self.read_length(">h"))

    def skip_tags(self) -> None:
        for _ in range(self.read_varint() if self.is_flexible else 0):
            self.read_varint()
            self.read_bytes(self.read_varint())
