"""Compares how fast two builds accept a client: the connection, the TLS handshake, ApiVersions and Metadata."""

import random
import socket
import ssl
import struct
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import flow
import wire
from stage import Stage, binary, run

from . import loads, side

METADATA = 3
API_VERSIONS = 18
NO_TOPICS = struct.pack(">i", 0)


def rounds(programs: Path, count: int, seconds: float) -> Iterator[tuple[str, float, float]]:
    """Yields the name of a figure, our value and theirs, for each round."""
    for name, is_encrypted in ("connect", False), ("connect with mutual TLS", True):
        with Stage("bench") as our_stage, Stage("bench-other") as their_stage:
            ours = side.flotilla("these", our_stage, is_encrypted=is_encrypted)
            theirs = side.flotilla("other", their_stage, programs, is_encrypted=is_encrypted)

            order = random.sample([ours, theirs], 2)
            for one in order:
                _give_client_certificate(one)
                _connect_for(one, seconds)

            for _ in range(count):
                order.reverse()
                samples = {one: loads.timed(one, partial(_connect_for, one, seconds)) for one in order}
                yield f"{name}: clients/s", samples[ours].rate, samples[theirs].rate
                yield f"{name}: us of CPU", samples[ours].server_us, samples[theirs].server_us


def _give_client_certificate(one: side.Side) -> None:
    if one.tls:
        certs = one.stage.dir / "certs"
        run([binary("manager"), "certs", "client", "ann", "--dir", certs], check=True)
        one.tls.load_cert_chain(certs / "client-ann.pem", certs / "client-ann.key")


def _connect_for(one: side.Side, seconds: float) -> flow.Load:
    """Connects one client after the other. The result counts clients as records."""
    host, port = one.bootstrap.split(",")[0].rsplit(":", 1)
    begin = time.monotonic()
    clients = 0

    while time.monotonic() - begin < seconds:
        with _connect(host, int(port), one.tls) as connection:
            _call(connection, API_VERSIONS, 0, b"")
            _call(connection, METADATA, 1, NO_TOPICS)
        clients += 1

    return flow.Load(clients, time.monotonic() - begin, [])


def _connect(host: str, port: int, tls: ssl.SSLContext | None) -> socket.socket:
    connection = socket.create_connection((host, port), timeout=side.WITHIN)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return tls.wrap_socket(connection, server_hostname=host) if tls else connection


def _call(connection: socket.socket, api: int, version: int, body: bytes) -> None:
    request = struct.pack(">hhi", api, version, 0) + wire.string("bench") + body
    connection.sendall(struct.pack(">i", len(request)) + request)

    with connection.makefile("rb") as response:
        (length,) = struct.unpack(">i", response.read(4))
        if len(response.read(length)) < length:
            raise ConnectionError("the broker has closed the connection in the middle of a response")
