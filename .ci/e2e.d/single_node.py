"""One `flotilla serve` with free ports, and raw requests to it from any loopback address."""

import json
import socket
import struct
import urllib.request
from typing import Any

import wire
from stage import Stage, binary, http_get, run
from until import until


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


class SingleNode:
    """`prelude` is a shell command that runs first, in the same process."""

    def __init__(self, stage: Stage, prelude: str) -> None:
        self.ports = {flag: stage.port() for flag in ("kafka", "http", "listen", "manager-listen", "manager-http")}
        self.wrapper = ["sh", "-c", f'{prelude} && exec "$@"', "sh"]
        flags = [f"--{flag}={port}" for flag, port in self.ports.items()]
        argv = [*self.wrapper, binary("flotilla"), "serve", f"--data={stage.dir / 'data'}", *flags]
        self.process = stage.process("node", argv)
        self.bootstrap = f"127.0.0.1:{self.ports['kafka']}"

    def start(self) -> None:
        self.process.start()
        until("the node is ready", lambda: "Flotilla is ready" in self.process.log_since(), 90)

    def command(self, *words: str) -> str:
        return str(run([binary("flotilla"), *words, "--bootstrap", self.bootstrap], 120, check=True).stdout)

    def connect(self, host: int = 1, port: str = "kafka") -> socket.socket:
        """A connection from 127.0.0.`host`."""
        return socket.create_connection(("127.0.0.1", self.ports[port]), 120, (f"127.0.0.{host}", 0))

    def post(self, path: str, body: bytes) -> None:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.ports['http']}{path}", body, 60):
            pass

    def get(self, path: str) -> Any:
        return json.loads(http_get(f"http://127.0.0.1:{self.ports['http']}{path}", 30)[1])

    def metric(self, series: str) -> float:
        page = http_get(f"http://127.0.0.1:{self.ports['http']}/metrics", 30)[1]
        return next(float(line.split()[-1]) for line in page.splitlines() if line.startswith(f"{series} "))

    def status(self, part: str) -> str:
        """The `problems` or the `notices`, as one text."""
        words = ["cluster", "status", "--json", "--http", f"127.0.0.1:{self.ports['manager-http']}"]
        return json.dumps(json.loads(run([binary("flotilla"), *words]).stdout).get(part, []))
