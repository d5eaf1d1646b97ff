"""Transactions as single requests, for what no client library can be made to do."""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Any

from kafka.errors import for_code
from kafka.record import MemoryRecords
from kafka.record.default_records import DefaultRecordBatchBuilder

import compacted
from cluster import Cluster
from system.differential.codec import Message, decode_response, encode_request
from system.differential.connection import Connection
from until import until

WITHIN = 60
STATE, STATE_PARTITIONS = "__transaction_state", 24
# No leader, another leader, too few replicas, three about coordinators, and CONCURRENT_TRANSACTIONS.
PASSING = {5, 6, 19, 14, 15, 16, 51}

# A key and a value.
Pair = tuple[str | None, str | None]


class Refused(Exception):
    """An error that ends a transaction or its producer."""


class NotYet(Exception):
    """An error after which a client sends its request again."""


def checked(result: Message) -> Message:
    if code := result.get("ErrorCode") or result.get("PartitionErrorCode"):
        raise (NotYet if code in PASSING else Refused)(f"{for_code(code).message}: {result}")
    return result


def coordinator(cluster: Cluster, name: str) -> int:
    def found() -> int:
        via = next(node for node, process in cluster.brokers.items() if process.alive)
        return checked(compacted.call(cluster, via, "FindCoordinator", 3, Key=name, KeyType=1))["NodeId"]

    return until(f"{name} has a coordinator", found, WITHIN, ignoring=NotYet)


def java_hash(text: str, code: int = 0) -> int:
    """Java's hash of a text, which follows one with the hash `code`."""
    for character in text:
        code = 31 * code + ord(character)
    return (code + 2**31) % 2**32 - 2**31


def state_partition(name: str, prefix_hash: int = 0) -> int:
    """The partition of `STATE` that has a transactional id."""
    return abs(java_hash(name, prefix_hash)) % 2**31 % STATE_PARTITIONS


def describe(cluster: Cluster, name: str) -> Message:
    def described() -> Message:
        answer = compacted.call(cluster, coordinator(cluster, name), "DescribeTransactions", 0, TransactionalIds=[name])
        return checked(answer["TransactionStates"][0])

    return until(f"{name} is described", described, WITHIN, ignoring=NotYet)


def wait_state(cluster: Cluster, name: str, *states: str) -> None:
    until(f"{name} is {states}", lambda: describe(cluster, name)["TransactionState"] in states, WITHIN)


def leader(cluster: Cluster, topic: str) -> int:
    """The leader of partition 0."""

    def found() -> int:
        via = next(node for node, process in cluster.brokers.items() if process.alive)
        (listed,) = compacted.call(cluster, via, "Metadata", 9, Topics=[{"Name": topic}])["Topics"]
        return next((it["LeaderId"] for it in listed["Partitions"] if it["PartitionIndex"] == 0 < it["LeaderId"]), 0)

    return until(f"{topic} has a leader", found, WITHIN)


def fetch(cluster: Cluster, topic: str, offset: int = 0, limit: int = 10_000_000) -> Message:
    """One `read_committed` Fetch of partition 0."""

    def fetched() -> Message:
        with started_fetch(cluster, topic, offset, limit, wait_ms=0) as answer:
            return answer()

    return until(f"{topic} is fetched", fetched, WITHIN, ignoring=NotYet)


@contextmanager
def started_fetch(
    cluster: Cluster, topic: str, offset: int, limit: int = 10_000_000, wait_ms: int = 1000 * WITHIN
) -> Iterator[Callable[[], Message]]:
    """Sends such a Fetch, and yields the function that receives its response."""
    wanted = [{"Topic": topic, "Partitions": [{"FetchOffset": offset, "PartitionMaxBytes": limit}]}]
    with closing(Connection(cluster.kafka_port[leader(cluster, topic)])) as connection:
        connection.send("Fetch", 11, {"IsolationLevel": 1, "MinBytes": 1, "MaxWaitMs": wait_ms, "Topics": wanted})
        yield lambda: checked(connection.receive("Fetch", 11)["Responses"][0]["Partitions"][0])


def markers(cluster: Cluster, topic: str) -> list[int]:
    """The offsets of the control batches below the last stable offset."""
    found, offset = [], 0
    while batches := list(MemoryRecords(fetch(cluster, topic, offset)["Records"])):
        found += [batch.base_offset for batch in batches if batch.is_control_batch]
        offset = batches[-1].next_offset
    return found


class Producer:
    """Writes to partition 0 of a topic. `end` returns with the coordinator's answer, before the markers."""

    def __init__(self, cluster: Cluster, name: str, topic: str, is_v2: bool = True, timeout_ms: int = 600_000) -> None:
        self.cluster, self.name, self.topic, self.is_v2 = cluster, name, topic, is_v2
        self._sequence, self._is_added = 0, False
        answer = self._coordinate("InitProducerId", 4, TransactionalId=name, TransactionTimeoutMs=timeout_ms)
        self.id, self.epoch = answer["ProducerId"], answer["ProducerEpoch"]

    def write(self, *batches: Sequence[Pair], timestamp: int | None = None) -> list[int]:
        """Sends a request for each batch before it reads any response. Returns the first offset of each batch."""
        if not self.is_v2 and not self._is_added:
            fields = self._identity() | {"Topics": [{"Name": self.topic, "Partitions": [0]}]}
            self._coordinate("AddPartitionsToTxn", 3, **{f"V3AndBelow{name}": it for name, it in fields.items()})
            self._is_added = True
        version = 12 if self.is_v2 else 11
        unsent = [self._request(version, pairs, timestamp or int(time.time() * 1000)) for pairs in batches]
        offsets: list[int] = []

        def is_acknowledged() -> bool:
            with closing(Connection(self.cluster.kafka_port[leader(self.cluster, self.topic)])) as connection:
                for request in unsent:
                    connection.send_frame(request)
                while unsent:
                    _, answer = decode_response("Produce", version, connection.receive_frame())
                    offsets.append(checked(answer["Responses"][0]["PartitionResponses"][0])["BaseOffset"])
                    del unsent[0]
            return True

        until(f"{self.topic} takes the batches of {self.name}", is_acknowledged, WITHIN, ignoring=NotYet)
        return offsets

    def end(self, committed: bool) -> None:
        answer = self._coordinate("EndTxn", 5 if self.is_v2 else 4, Committed=committed, **self._identity())
        self._is_added = False
        if self.is_v2:
            self.id, self.epoch, self._sequence = answer["ProducerId"], answer["ProducerEpoch"], 0

    def finish(self, committed: bool) -> None:
        """Ends the transaction, and waits for its markers."""
        self.end(committed)
        wait_state(self.cluster, self.name, "CompleteCommit", "CompleteAbort")

    def _identity(self) -> Message:
        return {"TransactionalId": self.name, "ProducerId": self.id, "ProducerEpoch": self.epoch}

    def _request(self, version: int, pairs: Sequence[Pair], timestamp: int) -> bytes:
        builder = DefaultRecordBatchBuilder(2, 0, True, self.id, self.epoch, self._sequence, 1 << 20)
        for offset, pair in enumerate(pairs):
            assert builder.append(offset, timestamp, *(None if it is None else it.encode() for it in pair), [])
        self._sequence += len(pairs)
        data = [{"Name": self.topic, "PartitionData": [{"Records": bytes(builder.build())}]}]
        fields = {"TransactionalId": self.name, "Acks": -1, "TimeoutMs": 30_000, "TopicData": data}
        return encode_request("Produce", version, 0, "e2e", fields)

    def _coordinate(self, api: str, version: int, **fields: Any) -> Message:
        def answered() -> Message:
            answer = compacted.call(self.cluster, coordinator(self.cluster, self.name), api, version, **fields)
            for topic in answer.get("ResultsByTopicV3AndBelow", []):
                checked(topic["ResultsByPartition"][0])
            return checked(answer)

        return until(f"{api} of {self.name} succeeds", answered, WITHIN, ignoring=NotYet)


def unkeyed(*values: str) -> list[Pair]:
    return [(None, value) for value in values]
