"""A producer and a consumer that check each response. Sending and receiving are separate, so one thread drives many."""

import itertools
from collections.abc import Sequence
from struct import pack

from . import wire
from .cluster import TIMEOUT_SECONDS, Cluster, eventually
from .wire import Connection, expect

PRODUCE = 0
FETCH = 1
METADATA = 3
OFFSET_COMMIT = 8
FIND_COORDINATOR = 10
INIT_PRODUCER_ID = 22
END_TXN = 26
TIMEOUT_MS = TIMEOUT_SECONDS * 1000
NAMES = (f"training-{number}" for number in itertools.count())


class Topic:
    """A new topic. `leaders` lists the partitions that each broker leads."""

    def __init__(self, cluster: Cluster, partitions: int, flags: str = "") -> None:
        self.cluster = cluster
        self.name = next(NAMES)
        cluster.client(f"topic create {self.name} --partitions {partitions} {flags}")
        eventually(self.find_leaders)

    def find_leaders(self) -> None:
        link = Connection(self.cluster.connect(1))
        link.call(METADATA, 12, link.array(bytes(16) + link.string(self.name)) + b"\0\0")
        link.position = link.response.index(link.string(self.name)) - 2
        expect("the error code of Metadata", link.read(">h")[0], 0)
        link.skip_string()
        self.id: bytes = link.read(">16sx")[0]

        self.leaders: dict[int, list[int]] = {}
        for _ in range(link.read_length()):
            error, partition, leader = link.read(">hii4x")
            expect("the error code of a partition", error, 0)
            self.leaders.setdefault(leader, []).append(partition)
            for _list_of_replicas in range(3):
                link.read_bytes(4 * link.read_length())
            link.skip_tags()


def coordinator(topic: Topic, is_transactional: bool) -> Connection:
    """Connects to the coordinator of the group or the transactional id that has the topic's name."""
    link = Connection(topic.cluster.connect(1))
    link.call(FIND_COORDINATOR, 3, link.string(topic.name) + bytes([is_transactional]))
    expect("the error code of FindCoordinator", link.read(">4xh")[0], 0)
    link.skip_string()
    return Connection(topic.cluster.connect(link.read(">i")[0]))


def commit_offsets(link: Connection, topic: Topic, partitions: Sequence[int], offset: int) -> None:
    member = link.string(topic.name) + pack(">i", -1) + link.string("") + link.string(None)
    offsets = link.array(*(pack(">iqi", partition, offset, -1) + link.string("") for partition in partitions))
    link.call(OFFSET_COMMIT, 9, member + link.array(link.string(topic.name) + offsets))

    link.read_bytes(5 + len(link.string(topic.name)))
    for _ in range(link.read_length()):
        expect("the error code of OffsetCommit", link.read(">4xhx")[0], 0)


class Producer:
    """Sends each batch to all of its partitions. From version 12 on, it is idempotent, as the Java client is."""

    def __init__(
        self, topic: Topic, node: int, partitions: Sequence[int], version: int, is_transactional: bool = False
    ) -> None:
        self.link = Connection(topic.cluster.connect(node), version >= 9)
        self.partitions = partitions
        self.version = version
        self.topic_field = topic.id if version >= 13 else self.link.string(topic.name)
        self.transaction_field = self.link.string(topic.name if is_transactional else None)
        self.flags = wire.TRANSACTIONAL if is_transactional else 0
        self.id = self.epoch = -1
        self.sequence = 0

        if version >= 12:
            eventually(lambda: self.initialise(coordinator(topic, True) if is_transactional else self.link))

    def initialise(self, link: Connection) -> None:
        self.coordinator = link
        self.renew(INIT_PRODUCER_ID, pack(">iqh", TIMEOUT_MS, -1, -1))

    def commit(self) -> None:
        self.renew(END_TXN, pack(">qh?", self.id, self.epoch, True))

    def renew(self, api: int, fields: bytes) -> None:
        self.coordinator.call(api, 5, self.transaction_field + fields)
        error, self.id, self.epoch = self.coordinator.read(">4xhqh")
        expect(f"the error code of API {api}", error, 0)
        self.sequence = 0

    def send(self, batch: bytes) -> None:
        if self.id >= 0:
            batch = wire.stamped(batch, self.id, self.epoch, self.sequence, self.flags)
            self.sequence += wire.record_count(batch)

        link = self.link
        records = link.length(len(batch)) + batch
        topics = link.array(self.topic_field + link.array(*(pack(">i", index) + records for index in self.partitions)))
        link.send(PRODUCE, self.version, self.transaction_field + pack(">hi", -1, TIMEOUT_MS) + topics)

    def receive(self) -> None:
        link = self.link
        link.receive()
        link.read_length()
        link.read_bytes(len(self.topic_field))

        for _ in range(link.read_length()):
            expect("the error code of Produce", link.read(">4xh24x")[0], 0)
            if self.version >= 8:
                link.read_length()
                link.skip_string()
                link.skip_tags()


class Consumer:
    """Reads partitions whose batches all have the same size.

    With version 16, it uses a fetch session, as the Java client does. Otherwise it lists all partitions in each
    request. With version 15, it reads only committed records, as librdkafka does.
    """

    def __init__(self, topic: Topic, node: int, version: int) -> None:
        self.link = Connection(topic.cluster.connect(node), version >= 12)
        self.version = version
        self.topic_field = topic.id if version >= 13 else self.link.string(topic.name)
        self.offsets = dict.fromkeys(topic.leaders[node], 0)
        self.changed = list(self.offsets)
        self.session = 0
        self.epoch = 0 if version >= 16 else -1
        self.last_batch = b""

    def send(self) -> None:
        link = self.link
        replica = pack(">i", -1) if self.version < 15 else b""
        limits = pack(">iii?ii", TIMEOUT_MS, 1, 50 << 20, self.version == 15, self.session, self.epoch)
        rest = (pack(">i", -1) if self.version >= 12 else b"") + pack(">qi", -1, 1 << 20)
        listed = self.changed if self.session else self.offsets
        partitions = link.array(*(pack(">iiq", index, -1, self.offsets[index]) + rest for index in listed))

        topics = link.array(self.topic_field + partitions)
        link.send(FETCH, self.version, replica + limits + topics + link.array() + link.string(""))

    def receive(self) -> None:
        link = self.link
        link.receive()
        error, self.session = link.read(">4xhi")
        expect("the error code of Fetch", error, 0)
        self.epoch += bool(self.session)
        self.changed = []

        for _topic in range(link.read_length()):
            link.read_bytes(len(self.topic_field))
            for _partition in range(link.read_length()):
                partition, error = link.read(">ih24x")
                expect("the error code of a fetched partition", error, 0)
                expect("aborted transactions", link.read_length(), 0)
                link.read_bytes(4)
                if batches := link.read_bytes(link.read_length()):
                    self.advance(partition, batches)
                link.skip_tags()
            link.skip_tags()

    def advance(self, partition: int, batches: bytes) -> None:
        size = 12 + int.from_bytes(batches[8:12], "big")
        count = len(batches) // size
        self.last_batch = batches[(count - 1) * size : count * size]
        records = wire.record_count(self.last_batch)
        self.offsets[partition] += count * records
        self.changed.append(partition)

        expect("the next offset", int.from_bytes(self.last_batch[:8], "big") + records, self.offsets[partition])

    def read_until(self, records: int) -> None:
        while sum(self.offsets.values()) < records:
            self.send()
            self.receive()
        expect("consumed records", sum(self.offsets.values()), records)
