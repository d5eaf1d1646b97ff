"""The source or the destination as a client sees it, whether it is Apache Kafka or Flotilla.

All requests are librdkafka's, except those for the offsets of share groups, which librdkafka lacks.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from typing import Any, Protocol

from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
)

import linked
from clients import EAGER
from linked import WITHIN
from raw_client import Client
from system.differential.codec import Message
from until import until

from .names import CONSUMER_GROUPS, CREW, GROUPS
from .snapshot import Partition, Place, Position, Record, Snapshot, Topic

ATTEMPT_SECONDS = 10
GROUP_NOT_FOUND = 69


class Nodes(Protocol):
    @property
    def bootstrap(self) -> str: ...

    def raw_client(self) -> Client: ...


class Side:
    def __init__(self, nodes: Nodes) -> None:
        self.bootstrap = nodes.bootstrap
        self.raw_client = nodes.raw_client
        self.reconnect()

    def reconnect(self) -> None:
        """librdkafka never reaches a coordinator again after that broker was missing from the metadata."""
        self._admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0, **EAGER})

    def ask(self, request: str, *arguments: Any, allow: int | None = None) -> dict[Any, Any]:
        """Repeats a method of the admin client until all its results are there. `allow` is an error that counts too."""

        def result(future: Future[Any]) -> Any:
            error = future.exception()
            return None if error and error.args[0].code() == allow else future.result()

        def attempt() -> dict[Any, Any]:
            admin = self._admin
            futures = getattr(admin, request)(*arguments, request_timeout=ATTEMPT_SECONDS)
            try:
                return {key: result(future) for key, future in futures.items()}
            except KafkaException:
                self.reconnect()
                raise

        return _insist(request, attempt)

    def metadata(self) -> Any:
        return _insist("Metadata", lambda: self._admin.list_topics(timeout=ATTEMPT_SECONDS))

    def topics(self) -> dict[str, int]:
        """The number of partitions of each topic that is not internal."""
        return {name: len(it.partitions) for name, it in self.metadata().topics.items() if not name.startswith("__")}

    def create(self, topic: str, partitions: int, configs: Mapping[str, str] | None = None, **options: Any) -> None:
        """`options` are those of NewTopic."""
        wanted = NewTopic(topic, partitions, config={"retention.ms": "-1", **(configs or {})}, **options)
        self.ask("create_topics", [wanted], allow=KafkaError.TOPIC_ALREADY_EXISTS)
        self._wait_known(topic, partitions)

    def add_partition(self, topic: str) -> None:
        count = self.topics()[topic] + 1
        self.ask("create_partitions", [NewPartitions(topic, count)], allow=KafkaError.INVALID_PARTITIONS)
        self._wait_known(topic, count)

    def delete(self, topics: Iterable[str]) -> None:
        if names := list(topics):
            self.ask("delete_topics", names, allow=KafkaError.UNKNOWN_TOPIC_OR_PART)

    def wait_deleted(self, topics: Iterable[str]) -> None:
        for topic in topics:
            self._wait_known(topic, 0)

    def configure(self, topic: str, name: str, value: object) -> None:
        entry = ConfigEntry(name, str(value), incremental_operation=AlterConfigOpType.SET)
        self.ask("incremental_alter_configs", [ConfigResource("topic", topic, incremental_configs=[entry])])

    def trim(self, place: Place, start: int) -> None:
        self.ask("delete_records", [TopicPartition(*place, start)])

    def starts(self, places: Iterable[Place]) -> dict[Place, int]:
        return self._offsets(places, OffsetSpec.earliest())

    def ends(self, places: Iterable[Place]) -> dict[Place, int]:
        """The high watermarks."""
        return self._offsets(places, OffsetSpec.latest())

    def positions(self, group: str) -> dict[Place, Position]:
        if group not in CONSUMER_GROUPS:
            return self._share_positions(group)

        found = self.ask("list_consumer_group_offsets", [ConsumerGroupTopicPartitions(group)])[group]
        committed = [it for it in found.topic_partitions if it.offset >= 0]
        return {(it.topic, it.partition): Position(it.offset, it.metadata or "") for it in committed}

    def set_positions(self, group: str, offsets: Mapping[Place, int]) -> None:
        """The group must have no members."""
        if group == CREW:
            topics = [
                {"TopicName": topic, "Partitions": [{"PartitionIndex": number, "StartOffset": offset}]}
                for (topic, number), offset in offsets.items()
            ]
            with closing(self.raw_client()) as client:
                client.ask_group("AlterShareGroupOffsets", 0, GroupId=group, Topics=topics)
        else:
            wanted = [TopicPartition(*place, offset, f"note {offset}") for place, offset in offsets.items()]
            self.ask("alter_consumer_group_offsets", [ConsumerGroupTopicPartitions(group, wanted)])

    def read(self, topic: str, with_unstable: bool = False) -> Topic:
        isolation = "read_uncommitted" if with_unstable else "read_committed"
        rows = _insist(f"reading {topic}", lambda: linked.read(self.bootstrap, topic, isolation))
        places = [(topic, number) for number, offset, *_ in rows if offset < 0]
        starts = self.starts(places)
        ends = self.ends(places)

        partitions = [Partition(starts[place], ends[place]) for place in places]
        for number, offset, *fields in rows:
            if offset >= 0:
                partitions[number].records[offset] = Record(*fields)

        (configs,) = self.ask("describe_configs", [ConfigResource("topic", topic)]).values()
        return Topic(partitions, "compact" in configs["cleanup.policy"].value)

    def snapshot(self, with_unstable: Collection[str] = ()) -> Snapshot:
        """`with_unstable` names linked topics, whose transactions count even if they still wait for a cut."""
        groups = {group: self.positions(group) for group in GROUPS}
        names = list(self.topics())
        with ThreadPoolExecutor() as readers:
            topics = readers.map(lambda name: self.read(name, name in with_unstable), names)
            return Snapshot(dict(zip(names, topics, strict=True)), groups)

    def _offsets(self, places: Iterable[Place], spec: OffsetSpec) -> dict[Place, int]:
        wanted = {TopicPartition(*place): spec for place in places}
        found = self.ask("list_offsets", wanted) if wanted else {}
        return {(it.topic, it.partition): result.offset for it, result in found.items()}

    def _share_positions(self, group: str) -> dict[Place, Position]:
        arguments: Message = {"Groups": [{"GroupId": group, "Topics": None}], "allow": [GROUP_NOT_FOUND]}
        with closing(self.raw_client()) as client:
            response = client.send(lambda: client.coordinator(group), "DescribeShareGroupOffsets", 0, **arguments)

        return {
            (topic["TopicName"], partition["PartitionIndex"]): Position(partition["StartOffset"])
            for topic in response["Groups"][0]["Topics"]
            for partition in topic["Partitions"]
            if partition["StartOffset"] >= 0
        }

    def _wait_known(self, topic: str, partitions: int) -> None:
        def is_known(client: Client) -> bool:
            responses = client.ask_each("Metadata", 12, Topics=None, allow=[KafkaError.LEADER_NOT_AVAILABLE])
            counts = [sum(len(it["Partitions"]) for it in each["Topics"] if it["Name"] == topic) for each in responses]
            return set(counts) == {partitions}

        with closing(self.raw_client()) as client:
            until(f"all brokers list {partitions} partitions of {topic}", lambda: is_known(client), WITHIN)


def _insist(what: str, attempt: Callable[[], Any]) -> Any:
    return until(f"{what} succeeds", lambda: [attempt()], WITHIN, every=0.2, ignoring=KafkaException)[0]
