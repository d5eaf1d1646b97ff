"""A transactional producer for the cases, which speaks one of the two protocols."""

from dataclasses import dataclass, field
from typing import Any, Self

from ..batches import TRANSACTIONAL, batch
from ..codec import Message
from ..connection import Connection
from ..script import Script
from .requests import commit, fetch, fetch_offsets, list_offsets, produce

TEN_MINUTES = 600_000


@dataclass(frozen=True)
class Protocol:
    """`versions` has the APIs whose version is not that of the run."""

    name: str
    versions: dict[str, int] = field(default_factory=dict)

    @property
    def adds_implicitly(self) -> bool:
        return self.name == "V2"


OLDEST = Protocol("oldest")
V1 = Protocol("V1", {"Produce": 11, "EndTxn": 4, "TxnOffsetCommit": 4})
V2 = Protocol("V2")


def protocols(s: Script) -> list[Protocol]:
    return [V1, V2] if s.highest else [OLDEST]


class Producer:
    """Its transactional id is its name and its protocol, unless `exact`. Without `topic` it creates one of that name.

    A method with a `title` records the response. Without a title it only prepares a case.
    """

    def __init__(
        self,
        s: Script,
        protocol: Protocol,
        name: str,
        topic: str | None = None,
        exact: bool = False,
        on: Connection | None = None,
    ) -> None:
        self.s, self.protocol, self.on = s, protocol, on
        self.name = name if exact else f"{name}-{protocol.name}"
        self.topic = topic or self.name
        self.id = self.epoch = -1
        self._sequence = 0
        if topic is None:
            s.create_topic(self.topic)

    def ask(self, api: str, title: str | None, /, **arguments: Any) -> Message:
        if title is None:
            return self.call(api, **arguments)
        arguments.setdefault("version", self.protocol.versions.get(api))
        return self.s.ask(api, f"{title} ({self.protocol.name})", on=self.on, **arguments)

    def call(self, api: str, /, **fields: Any) -> Message:
        return self.s.call(api, on=self.on, version=self.protocol.versions.get(api, self.s.version(api)), **fields)

    # The fields of requests.

    @property
    def identity(self) -> Message:
        return {"TransactionalId": self.name, "ProducerId": self.id, "ProducerEpoch": self.epoch}

    def partitions(self, *partitions: tuple[str, int]) -> Message:
        topics: dict[str, list[int]] = {}
        for topic, index in partitions:
            topics.setdefault(topic, []).append(index)
        fields = self.identity | {"Topics": [{"Name": name, "Partitions": found} for name, found in topics.items()]}
        return {f"V3AndBelow{name}": value for name, value in fields.items()}

    def records(self, sequence: int = 0, topic: str | None = None, attributes: int = TRANSACTIONAL) -> Message:
        records = batch(attributes=attributes, producer=(self.id, self.epoch, sequence))
        return {"TransactionalId": self.name, **produce(topic or self.topic, records)}

    def offsets(self, group: str, offset: int = 1, topic: str | None = None, **fields: Any) -> Message:
        return self.identity | commit(group, topic or self.topic, offset, **fields)

    def marker(self, topic: str | None = None, partition: int = 0, **fields: Any) -> Message:
        topics = [{"Name": topic or self.topic, "PartitionIndexes": [partition]}]
        return {"Markers": [{"ProducerId": self.id, "ProducerEpoch": self.epoch, "Topics": topics} | fields]}

    def requests(self, group: str) -> dict[str, Message]:
        """A request of each API that names the producer."""
        return {
            "AddPartitionsToTxn": self.partitions((self.topic, 0)),
            "Produce": self.records(self._sequence),
            "AddOffsetsToTxn": self.identity | {"GroupId": group},
            "TxnOffsetCommit": self.offsets(group),
            "EndTxn": self.identity | {"Committed": True},
            "InitProducerId": self.identity | {"TransactionTimeoutMs": TEN_MINUTES},
        }

    # What a client does.

    def init(self, title: str | None = None, timeout: int = TEN_MINUTES, **fields: Any) -> Self:
        response = self.ask("InitProducerId", title, TransactionalId=self.name, TransactionTimeoutMs=timeout, **fields)
        self._adopt(response)
        return self

    def write(self, title: str | None = None) -> None:
        """Writes a record in a transaction."""
        if not self.protocol.adds_implicitly:
            self.ask("AddPartitionsToTxn", title, **self.partitions((self.topic, 0)))
        self.ask("Produce", title, **self.records(self._sequence))
        self._sequence += 1

    def send_offset(self, group: str, offset: int, title: str | None = None) -> None:
        if not self.protocol.adds_implicitly:
            self.ask("AddOffsetsToTxn", title, GroupId=group, **self.identity)
        self.ask("TxnOffsetCommit", title, **self.offsets(group, offset))

    def end(self, committed: bool, title: str | None = None) -> Message:
        """Ends the transaction, and waits for its markers. Returns the fields of the request."""
        request = self.identity | {"Committed": committed}
        self._adopt(self.ask("EndTxn", title, **request))
        self.wait_for_markers()
        return request

    def wait_for_markers(self, *states: str) -> None:
        """Waits until the id is in one of these states, by default in any but those that precede the markers."""
        wanted = states or ("Empty", "Ongoing", "CompleteCommit", "CompleteAbort")
        self.s.wait(
            "DescribeTransactions",
            lambda response: response["TransactionStates"][0]["TransactionState"] in wanted,
            on=self.on,
            TransactionalIds=[self.name],
        )

    def _adopt(self, response: Message) -> None:
        if response.get("ErrorCode") == 0 and "ProducerId" in response:
            if (self.id, self.epoch) != (response["ProducerId"], response["ProducerEpoch"]):
                self._sequence = 0
            self.id, self.epoch = response["ProducerId"], response["ProducerEpoch"]
            self.s.aliases[self.id] = f"id of {self.name}"

    # What others see.

    def describe(self, title: str) -> None:
        self.ask("DescribeTransactions", title, TransactionalIds=[self.name])

    def describe_producers(self, title: str) -> None:
        self.ask("DescribeProducers", title, Topics=[{"Name": self.topic, "PartitionIndexes": [0]}])

    def read(self, title: str, offset: int = 0, **arguments: Any) -> None:
        """Reads committed records. By default it compares neither the batches nor their records."""
        arguments.setdefault("hiding", ["*.Records[*"])
        self.ask("Fetch", title, IsolationLevel=1, **arguments, **fetch(self.s, self.topic, offset))

    def stable_end(self, title: str) -> None:
        self.ask("ListOffsets", title, since=2, IsolationLevel=1, **list_offsets(self.topic))

    def stable_offset(self, group: str, title: str) -> None:
        self.ask("OffsetFetch", title, RequireStable=True, **fetch_offsets(group, self.topic))
