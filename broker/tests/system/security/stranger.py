"""A client on another machine that has no credentials, and tries everything that a port offers."""

import http.client
import json
import socket
import ssl
import struct
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from system.differential.codec import Message, api_names, decode_response, encode_request

from .route_samples import Sample, sqs_actions

WITHIN = 60
# The state of a listening socket in /proc/net/tcp.
LISTENING = "0A"
# Without these fields, the broker would send no response.
FIELDS: dict[str, Message] = {"Produce": {"Acks": -1}}

Item = TypeVar("Item")


def reachable_ports(address: str, pid: int) -> set[int]:
    """The ports in the network namespace of this process that accept a connection to `address`."""
    tables = (Path(f"/proc/{pid}/net/{name}") for name in ("tcp", "tcp6"))
    rows = [line.split() for table in tables if table.exists() for line in table.read_text().splitlines()[1:]]
    listening = {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == LISTENING}

    def accepts(port: int) -> bool:
        with socket.socket() as attempt:
            return attempt.connect_ex((address, port)) == 0

    return set(filter(accepts, listening))


@dataclass(frozen=True)
class Stranger:
    address: str
    port: int
    has_tls: bool

    def connect(self) -> socket.socket:
        plain = socket.create_connection((self.address, self.port), WITHIN)
        if not self.has_tls:
            return plain

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        return context.wrap_socket(plain)

    def request(
        self, method: str, target: str, body: object = None, headers: dict[str, str] | None = None
    ) -> tuple[int, str]:
        """Sends `body` as JSON, and returns the status and the text of the response."""
        connection = http.client.HTTPConnection(self.address, self.port)
        with self.connect() as connection.sock:
            connection.request(method, target, None if body is None else json.dumps(body), headers or {})
            response = connection.getresponse()
            return response.status, response.read().decode()

    def sqs(self, action: str, parameters: object) -> tuple[int, str]:
        headers = {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"}
        return self.request("POST", "/", parameters, headers)

    def kafka(self, api: str, version: int, **fields: object) -> Message | None:
        """The response to a request on a new connection. `None` if the broker closes the connection."""
        request = encode_request(api, version, 1, "stranger", fields)
        try:
            with self.connect() as connection, connection.makefile("rb") as reader:
                connection.sendall(struct.pack(">i", len(request)) + request)
                frame = reader.read(int.from_bytes(reader.read(4), "big"))
        except (ConnectionError, ssl.SSLError):
            return None
        return decode_response(api, version, frame)[1] if frame else None

    def kafka_apis(self) -> dict[str, bool]:
        """Whether the broker responds, for each API that the broker lists."""
        listed = self.kafka("ApiVersions", 0)
        assert listed, f"port {self.port} does not list its APIs"
        versions = {api_names()[it["ApiKey"]]: it["MaxVersion"] for it in listed["ApiKeys"]}

        return _each(versions, lambda api: self.kafka(api, versions[api], **FIELDS.get(api, {})) is not None)

    def routes(self, samples: Iterable[Sample], prefix: str = "") -> dict[str, bool]:
        """Whether any sample of an operation gets past authentication and authorization."""
        by_operation: dict[str, list[Sample]] = {}
        for sample in samples:
            by_operation.setdefault(sample.operation, []).append(sample)

        def is_admitted(sample: Sample) -> bool:
            return self.request(sample.method, prefix + sample.target, sample.body)[0] not in (401, 403)

        return _each(by_operation, lambda operation: any(map(is_admitted, by_operation[operation])))

    def sqs_actions(self) -> dict[str, bool]:
        """The same for each action of SQS."""
        samples = sqs_actions("jobs", "jobs-dead", "receipt", "task")
        actions = {action.name: action.parameters for action in samples}
        return _each(actions, lambda name: self.sqs(name, actions[name])[0] != 403)

    def demands_certificate(self) -> bool:
        try:
            with self.connect() as connection:
                connection.recv(1)
        except ssl.SSLError as error:
            return "CERTIFICATE_REQUIRED" in str(error)
        return False


def _each(items: Iterable[Item], attempt: Callable[[Item], bool]) -> dict[Item, bool]:
    """A refused login is answered late, so several attempts run at once."""
    with ThreadPoolExecutor(8) as pool:
        return dict(zip(items, pool.map(attempt, items), strict=True))
