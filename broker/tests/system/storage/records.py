"""Writes and reads records with single requests, so that no library hides an error or a skipped offset."""

import functools
import socket
import ssl
from collections.abc import Callable
from typing import Any, TypeVar

from kafka.record import MemoryRecords

from raw_client import batch, error_codes
from system.differential.codec import Message, decode_response, encode_request
from system.harness.commands import WITHIN
from system.harness.nodes import Nodes
from system.harness.raw_requests import response
from system.harness.volumes import MIB
from until import until

TIMEOUT_SECONDS = 5
LARGE = b"x" * (MIB // 2)

Result = TypeVar("Result")


class Unavailable(Exception):
    """A request has failed."""


class ErrorResponse(Unavailable):
    """The broker has answered with an error code."""


def retried(what: str, attempt: Callable[[], Result]) -> Result:
    return until(what, lambda: [attempt()], WITHIN, every=0.2, ignoring=Unavailable)[0]


class Partition:
    """Each request uses a new connection, because only a new client notices a bad certificate."""

    def __init__(self, nodes: Nodes, topic: str, number: int = 0) -> None:
        self.topic = topic
        self.number = number
        self.name = f"{topic}/{number}"
        self.acknowledged: dict[int, bytes] = {}

        self._nodes = nodes
        self._leader: int | None = None
        self._tls = ssl.create_default_context(cafile=nodes.certs / "ca.pem") if nodes.certs else None

    def try_write(self, *values: bytes) -> int:
        """Sends one batch, and returns its first offset."""
        data = [{"Name": self.topic, "PartitionData": [{"Index": self.number, "Records": _batch_of(values)}]}]
        answer = self._ask_leader("Produce", 9, Acks=-1, TimeoutMs=1000 * TIMEOUT_SECONDS, TopicData=data)

        offset = answer["Responses"][0]["PartitionResponses"][0]["BaseOffset"]
        assert offset not in self.acknowledged, f"{self.name} has acknowledged offset {offset} twice"
        self.acknowledged.update(enumerate(values, offset))
        return offset

    def write(self, *values: bytes) -> int:
        return retried(f"{self.name} accepts a batch", lambda: self.try_write(*values))

    def grow_to(self, size: int) -> None:
        while sum(map(len, self.acknowledged.copy().values())) < size:
            self.write(LARGE)

    def try_fetch(self, offset: int) -> tuple[dict[int, bytes], int]:
        """The values of one response by their offsets, and the offset at which a consumer would continue."""
        wanted = [{"Partition": self.number, "FetchOffset": offset, "PartitionMaxBytes": 4 * MIB}]
        answer = self._ask_leader("Fetch", 11, Topics=[{"Topic": self.topic, "Partitions": wanted}])

        batches = list(MemoryRecords(answer["Responses"][0]["Partitions"][0]["Records"] or b""))
        if not batches:
            raise Unavailable(f"{self.name} returns nothing at offset {offset}")
        return {record.offset: record.value for each in batches for record in each}, batches[-1].next_offset

    def missing(self, start: int = 0, end: int | None = None) -> list[int]:
        """The offsets from `start` to before `end` at which a consumer does not get the acknowledged record."""
        expected = self.acknowledged.copy()
        end = max(expected) + 1 if end is None else end

        found: dict[int, bytes] = {}
        offset = start
        while offset < end:
            values, offset = retried(f"{self.name} serves offset {offset}", functools.partial(self.try_fetch, offset))
            found |= values

        return sorted(at for at, value in expected.items() if start <= at < end and found.get(at) != value)

    def _ask_leader(self, api: str, version: int, **fields: Any) -> Message:
        leader = self._leader or self._find_leader()
        self._leader = None
        answer = self._ask(leader, api, version, **fields)
        if codes := set(error_codes(answer)):
            raise ErrorResponse(f"{api} of {self.name} gets the errors {codes} from broker {leader}")

        self._leader = leader
        return answer

    def _find_leader(self) -> int:
        reason = "no broker knows a leader"
        for node in self._nodes.running():
            try:
                (topic,) = self._ask(node, "Metadata", 9, Topics=[{"Name": self.topic}])["Topics"]
            except Unavailable as error:
                reason = str(error)
                continue

            for partition in topic["Partitions"]:
                if partition["PartitionIndex"] == self.number and partition["LeaderId"] > 0:
                    return partition["LeaderId"]
        raise Unavailable(f"{self.name}: {reason}")

    def _ask(self, node: int, api: str, version: int, **fields: Any) -> Message:
        request = encode_request(api, version, 0, "probe", fields)
        try:
            with self._connect(node) as connection:
                connection.sendall(len(request).to_bytes(4) + request)
                frame = response(connection)
        except OSError as error:
            raise Unavailable(f"{api} to broker {node}: {error}") from error

        if frame is None:
            raise Unavailable(f"{api} to broker {node}: the connection is closed")
        return decode_response(api, version, frame)[1]

    def _connect(self, node: int) -> socket.socket:
        host = self._nodes[node].host
        plain = socket.create_connection((host, self._nodes.kafka_port[node]), TIMEOUT_SECONDS + 1)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self._tls.wrap_socket(plain, server_hostname=host) if self._tls else plain


def create_topic(nodes: Nodes, topic: str, partitions: int, replicas: int, *flags: str) -> list[Partition]:
    nodes.run("topic", "create", topic, "--partitions", partitions, "--replicas", replicas, *flags)
    return [Partition(nodes, topic, number) for number in range(partitions)]


@functools.lru_cache
def _batch_of(values: tuple[bytes, ...]) -> bytes:
    """Python computes the checksum slowly, so the large batch is built only once."""
    return batch((None, value) for value in values)
