"""Kafka requests as bytes, for tests that control each connection themselves."""

import socket
import struct

import wire


def frame(key: int, version: int, body: bytes) -> bytes:
    """A request in a version without tagged fields, with its length in front."""
    request = struct.pack(">hhi", key, version, 0) + wire.string("e2e") + body
    return struct.pack(">i", len(request)) + request


def metadata(names: int = 0) -> bytes:
    """A Metadata request for topics that do not exist, and are not created."""
    topics = b"".join(wire.string(f"t{number}") for number in range(names))
    return frame(3, 4, struct.pack(">i", names) + topics + b"\0")


def fetch(topic: str, partitions: int, most: int, session: bool = False, wait_ms: int = 0) -> bytes:
    """A Fetch of `most` bytes from the start of each partition."""
    listed = b"".join(struct.pack(">iqqi", number, 0, -1, most) for number in range(partitions))
    head = struct.pack(">iiiibiii", -1, wait_ms, 1, 50 << 20, 0, 0, 0 if session else -1, 1)
    return frame(1, 7, head + wire.string(topic) + struct.pack(">i", partitions) + listed + struct.pack(">i", 0))


def response(connection: socket.socket) -> bytes | None:
    """The next response, or None if the broker has closed the connection."""
    try:
        with connection.makefile("rb", buffering=0) as raw:
            data, length = bytearray(), None
            while len(data) < (length or 4):
                piece = raw.read((length or 4) - len(data))
                if not piece:
                    return None
                data += piece
                if length is None and len(data) == 4:
                    length, data = int.from_bytes(data), bytearray()
            return bytes(data)
    except ConnectionError:
        return None
