"""A connection to a broker, which sends requests as dictionaries."""

import socket
import struct

from .codec import Message, decode_response, encode_request

TIMEOUT = 60
# These stand for the response if the broker closes the connection instead, or does nothing until the timeout.
CLOSED: Message = {"Connection": "closed"}
SILENT: Message = {"Connection": "silent"}


class Connection:
    """Connects with the first request, and again after the broker has closed the connection."""

    def __init__(self, port: int, client: str | None = "differential") -> None:
        self._port = port
        self._client = client
        self._socket: socket.socket | None = None
        self._correlation = 0

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
        self._socket = None

    def send(self, api: str, version: int, fields: Message) -> None:
        self._correlation += 1
        self.send_frame(
            encode_request(api, version, self._correlation, self._client, fields)
        )

    def receive(self, api: str, version: int) -> Message:
        """The response to the last request, CLOSED or SILENT."""
        try:
            frame = self.receive_frame()
        except TimeoutError:
            self.close()
            return SILENT
        if frame is None:
            return CLOSED
        correlation, response = decode_response(api, version, frame)
        if correlation != self._correlation:
            raise ValueError(
                f"the response to {api} has the correlation id {correlation}, not {self._correlation}"
            )
        return response

    def send_frame(self, frame: bytes) -> None:
        if self._socket is None:
            self._socket = socket.create_connection(
                ("127.0.0.1", self._port), timeout=TIMEOUT
            )
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        try:
            self._socket.sendall(struct.pack(">i", len(frame)) + frame)
        except ConnectionError:
            self.close()

    def receive_frame(self) -> bytes | None:
        """None if the connection is closed."""
        try:
            return self._read(int.from_bytes(self._read(4), "big"))
        except ConnectionError:
            self.close()
            return None

    def _read(self, count: int) -> bytes:
        data = bytearray()
        while len(data) < count:
            piece = self._socket.recv(count - len(data)) if self._socket else b""
            if not piece:
                raise ConnectionError
            data += piece
        return bytes(data)
