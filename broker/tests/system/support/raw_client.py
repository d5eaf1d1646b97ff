"""A Kafka client of single requests, for tests that need thousands of producers or groups at little cost.

It keeps a connection to each broker, finds leaders and coordinators, and repeats a request after a retriable error.
"""

import itertools
import uuid
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any

from kafka.record import MemoryRecords
from kafka.record.default_records import DefaultRecordBatchBuilder

from cluster import Cluster
from system.differential.codec import Message
from system.differential.connection import Connection
from until import until

WITHIN = 180
TIMEOUT_MS = 30_000
GROUP, TRANSACTION = 0, 1
BROKER_RESOURCE, GROUP_RESOURCE = 4, 32
UNKNOWN_TOPIC, TOPIC_EXISTS = 3, 36
# Unknown topics, other leaders, timeouts, too few replicas, moving coordinators, and a transaction that still ends.
RETRIABLE = {3, 100, 5, 6, 41, 7, 19, 20, 14, 15, 16, 51}
NO_PRODUCER = (-1, -1, -1)

Pair = tuple[bytes | None, bytes | None]


class NotYet(Exception):
    """The request may succeed if it is sent again."""


class Refused(Exception):
    """The response has an error that does not pass."""

    def __init__(self, api: str, codes: set[int], response: Message) -> None:
        super().__init__(f"{api} gets the errors {sorted(codes)}: {response!r:.300}")
        self.codes = codes


def error_codes(part: Any) -> Iterator[int]:
    """All errors in a response."""
    for name, value in part.items():
        if name.endswith("ErrorCode") and value:
            yield value
        elif isinstance(value, list) and value and isinstance(value[0], dict):
            yield from itertools.chain.from_iterable(map(error_codes, value))


def batch(
    pairs: Iterable[Pair],
    time_ms: int | None = None,
    producer: tuple[int, int, int] = NO_PRODUCER,
    transactional: bool = False,
) -> bytes:
    """Its time is by default now. `producer` is its id, its epoch and the first sequence number."""
    builder = DefaultRecordBatchBuilder(2, 0, transactional, *producer, 1 << 24)
    for offset, (key, value) in enumerate(pairs):
        builder.append(offset, time_ms, key, value, [])
    return bytes(builder.build())


def member_id() -> str:
    return uuid.uuid4().hex[:22]


class Client:
    """Belongs to one thread. `allow` names the errors that a caller handles itself."""

    def __init__(self, cluster: Cluster, name: str = "raw") -> None:
        self.cluster = cluster
        self._connections = {broker: Connection(port, name) for broker, port in cluster.kafka_port.items()}
        self._turn = itertools.cycle(cluster.brokers)
        self._topics: dict[str, Message] = {}
        self._coordinators: dict[tuple[int, str], int] = {}

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()

    def once(self, broker: int, api: str, version: int, allow: Collection[int] = (), **fields: Any) -> Message:
        connection = self._connections[broker]
        try:
            connection.send(api, version, fields)
        except OSError as error:
            raise NotYet(f"{api}: broker {broker}: {error}") from error
        response = connection.receive(api, version)
        if "Connection" in response:
            raise NotYet(f"{api}: the connection to broker {broker} is {response['Connection']}")
        if codes := set(error_codes(response)) - set(allow):
            raise NotYet(f"{api}: errors {codes}") if codes <= RETRIABLE else Refused(api, codes, response)
        return response

    def send(self, find: Callable[[], int], api: str, version: int, **arguments: Any) -> Message:
        """Sends a request to the broker that `find` names, until it succeeds."""

        def attempt() -> list[Message]:
            try:
                return [self.once(find(), api, version, **arguments)]
            except NotYet:
                self._topics.clear()
                self._coordinators.clear()
                raise

        return until(f"{api} succeeds", attempt, WITHIN, every=0.02, ignoring=NotYet)[0]

    def ask(self, api: str, version: int, **arguments: Any) -> Message:
        """Sends a request to any broker."""
        return self.send(self._any, api, version, **arguments)

    def ask_each(self, api: str, version: int, **arguments: Any) -> list[Message]:
        """Sends a request to each broker that runs."""
        running = [broker for broker, process in self.cluster.brokers.items() if process.alive]
        return [self.send(lambda broker=broker: broker, api, version, **arguments) for broker in running]

    def ask_leader(self, topic: str, partition: int, api: str, version: int, **arguments: Any) -> Message:
        return self.send(lambda: self.leader(topic, partition), api, version, **arguments)

    def ask_group(self, api: str, version: int, **arguments: Any) -> Message:
        """Sends a request to the coordinator of its `GroupId`."""
        return self.send(lambda: self.coordinator(arguments["GroupId"]), api, version, **arguments)

    def ask_transaction(self, api: str, version: int, **arguments: Any) -> Message:
        """Sends a request to the coordinator of its `TransactionalId`."""
        return self.send(lambda: self.coordinator(arguments["TransactionalId"], TRANSACTION), api, version, **arguments)

    def _any(self) -> int:
        for broker in itertools.islice(self._turn, len(self.cluster.brokers)):
            if self.cluster.brokers[broker].alive:
                return broker
        raise NotYet("no broker runs")

    def coordinator(self, key: str, kind: int = GROUP) -> int:
        if (kind, key) not in self._coordinators:
            self._coordinators[kind, key] = self.ask("FindCoordinator", 3, Key=key, KeyType=kind)["NodeId"]
        return self._coordinators[kind, key]

    def topic(self, name: str) -> Message:
        """The metadata of a topic whose partitions all have leaders."""
        if name not in self._topics:
            response = self.ask("Metadata", 12, Topics=[{"Name": name}], AllowAutoTopicCreation=False)
            (self._topics[name],) = response["Topics"]
        return self._topics[name]

    def leader(self, topic: str, partition: int) -> int:
        return next(it["LeaderId"] for it in self.topic(topic)["Partitions"] if it["PartitionIndex"] == partition)

    def create_topics(self, names: Iterable[str], partitions: int, configs: Mapping[str, Any] | None = None) -> None:
        entries = [{"Name": name, "Value": str(value)} for name, value in (configs or {}).items()]
        shape = {"NumPartitions": partitions, "ReplicationFactor": -1, "Configs": entries}
        topics = [{"Name": name, **shape} for name in names]
        self.ask("CreateTopics", 7, Topics=topics, timeoutMs=TIMEOUT_MS, allow=[TOPIC_EXISTS])

    def delete_topics(self, names: Sequence[str]) -> None:
        self.ask("DeleteTopics", 5, TopicNames=names, TimeoutMs=TIMEOUT_MS, allow=[UNKNOWN_TOPIC])

    def configure(self, kind: int, name: str, configs: Mapping[str, Any]) -> None:
        entries = [{"Name": key, "Value": str(value)} for key, value in configs.items()]
        resource = {"ResourceType": kind, "ResourceName": name, "Configs": entries}
        self.ask("IncrementalAlterConfigs", 1, Resources=[resource])

    def produce(self, topic: str, partition: int, records: bytes, transactional_id: str | None = None) -> int:
        """Returns the offset of the batch. In a transaction, this adds the partition to it."""
        data = [{"Name": topic, "PartitionData": [{"Index": partition, "Records": records}]}]
        fields = {"TransactionalId": transactional_id, "Acks": -1, "TimeoutMs": TIMEOUT_MS, "TopicData": data}
        response = self.ask_leader(topic, partition, "Produce", 12, **fields)
        return response["Responses"][0]["PartitionResponses"][0]["BaseOffset"]

    def offset(self, topic: str, partition: int, timestamp: int) -> int:
        """The end of a partition for the timestamp -1, and its start for -2."""
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "Timestamp": timestamp}]}]
        response = self.ask_leader(topic, partition, "ListOffsets", 7, ReplicaId=-1, Topics=topics)
        return response["Topics"][0]["Partitions"][0]["Offset"]

    def read(self, topic: str, partition: int) -> dict[int, Pair]:
        """All records of a partition by their offsets, also those of open and aborted transactions."""
        found: dict[int, Pair] = {}
        offset, end = 0, self.offset(topic, partition, -1)
        # Retention may overtake the reader.
        while (offset := max(offset, self.offset(topic, partition, -2))) < end:
            wanted = [{"Partition": partition, "FetchOffset": offset, "PartitionMaxBytes": 1 << 24}]
            topics = [{"Topic": topic, "Partitions": wanted}]
            response = self.ask_leader(topic, partition, "Fetch", 11, Topics=topics, allow=[1])
            for each in MemoryRecords(response["Responses"][0]["Partitions"][0]["Records"] or b""):
                if not each.is_control_batch:
                    found |= {record.offset: (record.key, record.value) for record in each}
                offset = each.next_offset
        return found

    def commit(self, group: str, offsets: Mapping[str, int], member: str = "", generation: int = -1) -> None:
        """Commits an offset for partition 0 of each topic."""
        topics = [{"Name": topic, "Partitions": [{"CommittedOffset": offset}]} for topic, offset in offsets.items()]
        committer = {"GroupId": group, "MemberId": member, "GenerationIdOrMemberEpoch": generation}
        self.ask_group("OffsetCommit", 9, Topics=topics, **committer)

    def committed(self, group: str, topic: str) -> int:
        topics = [{"Name": topic, "PartitionIndexes": [0]}]
        response = self.ask_group("OffsetFetch", 7, GroupId=group, Topics=topics)
        return response["Topics"][0]["Partitions"][0]["CommittedOffset"]
