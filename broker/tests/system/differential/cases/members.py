"""Members of consumer groups of KIP-848 and of share groups, for the cases."""

from typing import Any, Self

from until import until

from ..codec import Message
from ..connection import Connection
from ..script import UNKNOWN_ID, Script, View
from .configs import GROUP, SET, change

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
# The first offset, the last one, and one type for all of them or one for each.
Acknowledgement = tuple[int, ...]
# Whether the response to a join already has the assignment depends on when the assignor runs.
JOINED: Message = {"only": ["."], "ignoring": ["Assignment"]}
# Neither broker promises which member gets which partition.
ANY_PARTITIONS = ["Partitions"]
WITHOUT_BATCHES = ["*.Records[*"]
LONG_WAIT_MS = 10_000


def configure(s: Script, group: str, configs: dict[str, str]) -> None:
    changes = [(name, SET, value) for name, value in configs.items()]
    (result,) = s.call("IncrementalAlterConfigs", Resources=[change(group, *changes, kind=GROUP)])["Responses"]
    if result["ErrorCode"]:
        raise ValueError(f"cannot configure the group {group}: {result}")


def share_offsets(group: str, topic: str | None, *partitions: int) -> Message:
    """Without a topic, it asks for all offsets."""
    topics = None if topic is None else [{"TopicName": topic, "Partitions": partitions or [0]}]
    return {"Groups": [{"GroupId": group, "Topics": topics}]}


def reset(group: str, topic: str, offset: int = 0, partition: int = 0) -> Message:
    partitions = [{"PartitionIndex": partition, "StartOffset": offset}]
    return {"GroupId": group, "Topics": [{"TopicName": topic, "Partitions": partitions}]}


def forget(group: str, *topics: str) -> Message:
    return {"GroupId": group, "Topics": [{"TopicName": topic} for topic in topics]}


class _Member:
    """A method with a `title` records the response. Without a title it only prepares a case."""

    HEARTBEAT: str

    def __init__(self, s: Script, group: str, name: str = "ann", on: Connection | None = None) -> None:
        self.s, self.group, self.name, self.on = s, group, name, on
        self.epoch = 0
        self.assigned: list[Message] = []

    @property
    def identity(self) -> Message:
        return {"GroupId": self.group, "MemberId": self.name, "MemberEpoch": self.epoch}

    def ask(self, api: str, title: str | None, /, **arguments: Any) -> Message:
        if title is None:
            return self.s.call(api, on=self.on, version=self.s.version(api), **arguments)
        return self.s.ask(api, title, on=self.on, **arguments)

    def joining(self, *topics: str, **fields: Any) -> Message:
        """The fields of a first heartbeat."""
        return self.identity | {"MemberEpoch": 0, "SubscribedTopicNames": topics} | fields

    def beat(self, title: str | None = None, **arguments: Any) -> Message:
        response = self.ask(self.HEARTBEAT, title, **self.identity | arguments)
        if response.get("ErrorCode") == 0:
            self.epoch = response["MemberEpoch"]
            if response["Assignment"] is not None:
                self.assigned = response["Assignment"]["TopicPartitions"]
        return response

    def join(self, *topics: str, title: str | None = None, **fields: Any) -> Self:
        self.beat(title, **self.joining(*topics, **fields), **(JOINED if title else {}))
        return self

    def wait_for(self, partitions: int) -> Self:
        """Sends heartbeats until it is assigned so many partitions."""

        def has_them() -> bool:
            self.beat()
            return self._count() == partitions

        until(f"{self.name} of {self.group} has {partitions} partitions", has_them, 60, every=0.02)
        return self

    def leave(self, title: str | None = None) -> None:
        self.beat(title, MemberEpoch=-1)

    def _count(self) -> int:
        return sum(len(topic["Partitions"]) for topic in self.assigned)


class Consumer(_Member):
    HEARTBEAT = "ConsumerGroupHeartbeat"

    def joining(self, *topics: str, **fields: Any) -> Message:
        return super().joining(*topics, **{"RebalanceTimeoutMs": 120_000, "TopicPartitions": []} | fields)

    def settle(self, partitions: int) -> Self:
        """Follows its assignment, until it owns so many partitions and the group is stable."""

        def is_settled() -> bool:
            self.beat(TopicPartitions=self.assigned)
            (group,) = self.s.call("ConsumerGroupDescribe", on=self.on, GroupIds=[self.group])["Groups"]
            return self._count() == partitions and group["GroupState"] == "Stable"

        until(f"{self.name} of {self.group} owns {partitions} partitions", is_settled, 60, every=0.02)
        self.beat(TopicPartitions=self.assigned)
        return self


class Worker(_Member):
    """A member of a share group that reads partition 0 of one topic, on a connection of its own."""

    HEARTBEAT = "ShareGroupHeartbeat"

    def __init__(self, s: Script, group: str, topic: str, name: str = "ann", on: Connection | None = None) -> None:
        super().__init__(s, group, name, on or s.connect())
        self.topic = topic
        self.session = 0

    @classmethod
    def of_new_queue(cls, s: Script, name: str, configs: dict[str, str] | None = None) -> Self:
        """Creates a topic and a group of this name, which reads it from the start. Returns a member with a session."""
        s.create_topic(name)
        configure(s, name, {"share.auto.offset.reset": "earliest"} | (configs or {}))
        return cls(s, name, name).start()

    def start(self) -> Self:
        """Joins, and opens a session."""
        self.join(self.topic).wait_for(1).open()
        return self

    def open(self) -> None:
        self.session = 0
        self.fetch(None, MaxWaitMs=0)

    def topics(self, *acknowledgements: Acknowledgement, topic: str | None = None, partition: int = 0) -> list[Message]:
        batches = [
            {"FirstOffset": first, "LastOffset": last, "AcknowledgeTypes": types}
            for first, last, *types in acknowledgements
        ]
        partitions = [{"PartitionIndex": partition, "AcknowledgementBatches": batches}]
        return [{"TopicId": self.s.ids.get(topic or self.topic, UNKNOWN_ID), "Partitions": partitions}]

    def fetch(self, title: str | None, *acknowledgements: Acknowledgement, **arguments: Any) -> Message:
        """Waits for records. By default it compares which are acquired, but not the batches."""
        limits = {"MaxWaitMs": LONG_WAIT_MS, "MinBytes": 1, "MaxRecords": 500, "BatchSize": 500}
        view = {"hiding": WITHOUT_BATCHES} if title else {}
        return self._in_session("ShareFetch", title, acknowledgements, limits | view | arguments)

    def fetch_nothing(self, title: str, *acknowledgements: Acknowledgement, **arguments: Any) -> None:
        self.fetch(title, *acknowledgements, MaxWaitMs=20, **arguments)

    def fetch_again(self, title: str) -> None:
        """Repeats a fetch until it has records. Kafka does not always end its wait when a record is released."""

        def acquired() -> Message | None:
            response = self.fetch(None, MaxWaitMs=100)
            found = (partition for topic in response["Responses"] for partition in topic["Partitions"])
            return response if any(partition["AcquiredRecords"] for partition in found) else None

        response = until(f"{self.name} of {self.group} gets records", acquired, 60, every=0)
        self.s.record(f"ShareFetch v{self.s.version('ShareFetch')}: {title}", response, View(hiding=WITHOUT_BATCHES))

    def acknowledge(self, title: str | None, *acknowledgements: Acknowledgement, **arguments: Any) -> None:
        self._in_session("ShareAcknowledge", title, acknowledgements, arguments)

    def describe_offsets(self, title: str) -> None:
        self.s.ask("DescribeShareGroupOffsets", title, **share_offsets(self.group, self.topic))

    def _in_session(
        self, api: str, title: str | None, acknowledgements: tuple[Acknowledgement, ...], arguments: Message
    ) -> Message:
        fields = {"GroupId": self.group, "MemberId": self.name, "ShareSessionEpoch": self.session}
        response = self.ask(api, title, **fields | {"Topics": self.topics(*acknowledgements)} | arguments)
        if response.get("ErrorCode") == 0:
            self.session = arguments.get("ShareSessionEpoch", self.session) + 1
        return response
