"""A pipeline that deletes its consumed input, as Kafka Streams does with a repartition topic."""

import random
import uuid
from dataclasses import dataclass, replace

from confluent_kafka import KafkaException

from raw_client import TIMEOUT_MS, WITHIN, Client, batch
from raw_members import TransactionalProducer
from recovery.bucket import now_ms
from recovery.contents import Partition, read_topic
from until import until

from .journal import Input, Journal

INPUT = "relay-input"
OUTPUT = "relay-output"
GROUP = "relay"
# How many inputs always wait.
BACKLOG = 3


@dataclass(frozen=True)
class RelayState:
    input: Partition
    position: int
    output: set[str | None]


class Relay:
    def __init__(self, client: Client, journal: Journal, luck: random.Random) -> None:
        self._client = client
        self._luck = luck
        self._position = client.committed(GROUP, INPUT)
        self._start = client.offset(INPUT, 0, -2)
        self._steps_until_work = 1

        # A copy of a cluster may lack the last inputs.
        end = client.offset(INPUT, 0, -1)
        self._inputs = journal.inputs = {offset: it for offset, it in journal.inputs.items() if offset < end}

    def step(self, deletable: int) -> None:
        """Adds an input, and works in at least every third step. It keeps the input from the offset `deletable` on."""
        value = uuid.uuid4().hex
        offset = self._client.produce(INPUT, 0, batch([(None, value.encode())]))
        self._inputs[offset] = Input(value, now_ms())

        self._steps_until_work -= 1
        if self._steps_until_work == 0:
            self._steps_until_work = self._luck.randint(1, 3)
            self._copy_before(offset + 1 - BACKLOG)
            self._delete_before(min(self._position, deletable))

    def _copy_before(self, end: int) -> None:
        pairs = [pair for offset, pair in self._client.read(INPUT, 0).items() if self._position <= offset < end]
        if pairs:
            self._client.produce(OUTPUT, 0, batch(pairs))
            self._client.commit(GROUP, {INPUT: end})
            self._position = end

    def _delete_before(self, start: int) -> None:
        if start <= self._start:
            return

        topics = [{"Name": INPUT, "Partitions": [{"PartitionIndex": 0, "Offset": start}]}]
        self._client.ask_leader(INPUT, 0, "DeleteRecords", 2, Topics=topics, TimeoutMs=TIMEOUT_MS)
        for offset in self._inputs.keys() & range(self._start, start):
            self._inputs[offset] = replace(self._inputs[offset], is_deleted=True)
        self._start = start


def create(client: Client) -> None:
    client.create_topics([INPUT, OUTPUT], 1, {"retention.ms": -1})
    client.commit(GROUP, {INPUT: 0})


def hold_back(client: Client, topic: str = OUTPUT) -> TransactionalProducer:
    """Opens a transaction. Until it ends, neither a backup nor a link copies the later records of partition 0."""
    producer = TransactionalProducer(client, "obstacle", timeout_ms=600_000)
    producer.write(topic, 0, [(b"obstacle", b"")], now_ms())
    return producer


def inspect(client: Client, bootstrap: str) -> RelayState:
    def read(topic: str) -> Partition:
        return until(f"{topic} is read", lambda: read_topic(bootstrap, topic), WITHIN, ignoring=KafkaException)[0]

    output = {value for _, value in read(OUTPUT).records.values()}
    return RelayState(read(INPUT), client.committed(GROUP, INPUT), output)
