"""Keyed records: writes them, says what compaction must leave of them, and reads what it has left."""

import json
import random
import time
from collections.abc import Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from clients import DELIVERY_TIMEOUT_MS, EAGER, consumer
from cluster import NOT_YET, Cluster
from system.differential.codec import Message
from system.differential.connection import Connection
from until import until

WITHIN = 120
RETRIABLE = (*NOT_YET, KafkaException)
# With these, a pass is due as soon as the cleaner may touch the records.
QUICK = {"segment.ms": "100", "min.cleanable.dirty.ratio": "0"}
MINUTE_MS = 60_000

Headers = tuple[tuple[str, str], ...]


@dataclass(frozen=True)
class Record:
    key: str | None
    value: str | None
    timestamp: int
    headers: Headers = ()
    offset: int = -1

    def line(self, topic: str) -> str:
        """The record as the programs in clients/ print it."""
        key, value = ("NULL" if text is None else text for text in (self.key, self.value))
        return f"{topic} {self.offset} {self.timestamp} {key} {value} {','.join(map('='.join, self.headers))}"


def updates(count: int, keys: int, seed: str, minutes_ago: int = 0) -> list[Record]:
    """Updates of random keys. A tenth are tombstones, most have headers, and their timestamps are out of order."""
    luck, now = random.Random(seed), int(time.time() * 1000) - minutes_ago * MINUTE_MS
    return [
        Record(
            f"key-{luck.randrange(keys)}",
            None if luck.random() < 0.1 else luck.randbytes(20).hex().ljust(200, "."),
            now - 1000 - luck.randrange(5000),
            (("number", str(number)), ("seed", seed))[: number % 3],
        )
        for number in range(count)
    ]


def survivors(records: Sequence[Record], tombstones_expire: bool = False) -> list[Record]:
    """What a plain map keeps of a partition's records. Those without a key go, and the last one stays."""
    latest = {record.key: record for record in records}
    kept = [record for record in records if record.key is not None and latest[record.key] is record]
    kept += [record for record in records[-1:] if record.key is None]
    return [record for record in kept if not tombstones_expire or record.value is not None or record is records[-1]]


def write(
    bootstrap: str, topic: str, records: Sequence[Record], codec: str = "none", batch: int = 100, partition: int = 0
) -> list[Record]:
    """Sends the records in batches of `batch`. Returns them with the offsets that were acknowledged."""
    settings = {"compression.type": codec, "batch.num.messages": batch, "linger.ms": 1000, **EAGER}
    settings |= {"enable.idempotence": True, "message.timeout.ms": DELIVERY_TIMEOUT_MS, "log_level": 0}
    producer = Producer({"bootstrap.servers": bootstrap, **settings})
    producer.list_topics(topic, WITHIN)
    answers = []
    for record in records:
        producer.produce(
            topic,
            record.value,
            record.key,
            partition=partition,
            timestamp=record.timestamp,
            headers=list(record.headers),
            on_delivery=lambda error, message: answers.append(error or message.offset()),
        )
    assert producer.flush(WITHIN) == 0, f"{topic}: records are not acknowledged"
    assert not (errors := [answer for answer in answers if isinstance(answer, KafkaError)]), errors[0]
    return [replace(record, offset=offset) for record, offset in zip(records, answers, strict=True)]


def messages(bootstrap: str, topic: str, partition: int = 0, start: int = OFFSET_BEGINNING) -> list[Any]:
    """What librdkafka reads up to the end of a partition."""
    with closing(consumer(bootstrap, {"fetch.wait.max.ms": 10})) as reader:
        reader.list_topics(topic, WITHIN)  # Without a known leader, it would wait for half a second.
        reader.assign([TopicPartition(topic, partition, start)])
        found = []
        while True:
            for message in until(f"{topic}/{partition} is read", lambda: reader.consume(10_000, 0.02), WITHIN, every=0):
                if not message.error():
                    found.append(message)
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    return found
                else:
                    raise KafkaException(message.error())


def read(bootstrap: str, topic: str, partition: int = 0, start: int = OFFSET_BEGINNING) -> list[Record]:
    return [
        record_of(found.key(), found.value(), found.timestamp()[1], found.headers() or (), found.offset())
        for found in messages(bootstrap, topic, partition, start)
    ]


def record_of(
    key: bytes | None, value: bytes | None, timestamp: int, headers: Iterable[tuple[str, bytes]], offset: int
) -> Record:
    key_text, value_text = (None if data is None else data.decode() for data in (key, value))
    return Record(key_text, value_text, timestamp, tuple((name, data.decode()) for name, data in headers), offset)


def difference(found: Sequence[object], expected: Sequence[object]) -> list[str]:
    """Describes the first difference, if there is one."""
    if found == expected:
        return []
    at = next(at for at in range(len(found) + 1) if found[at : at + 1] != expected[at : at + 1])
    return [f"{len(found)} records for {len(expected)}; at {at}, {found[at : at + 1]} for {expected[at : at + 1]}"]


def wait_left(cluster: Cluster, topic: str, expected: list[Record], has_young: bool = False) -> None:
    """Waits until partition 0 has exactly these records, and all are clean but those within the minimum lag."""

    def is_left() -> bool:
        if (state := states(cluster, topic)[0])["is-running"] or (state["dirty-bytes"] > 0) != has_young:
            raise ValueError(state)
        if problems := difference(read(cluster.bootstrap, topic), expected):
            raise ValueError(problems[0])
        return True

    until(f"{topic} is compacted", is_left, WITHIN, every=0.5, ignoring=RETRIABLE)


def states(cluster: Cluster, topic: str) -> list[dict[str, Any]]:
    """What `broker topic describe` says about the compaction of each partition."""
    return [it["compaction"] for it in json.loads(cluster.broker("topic", "describe", topic, "--json"))["partitions"]]


def create(bootstrap: str, topic: str, replicas: Sequence[int], configs: dict[str, str]) -> None:
    """Creates a topic with one partition, which the first of `replicas` should lead."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    admin.create_topics([NewTopic(topic, 1, replica_assignment=[list(replicas)], config=configs)])[topic].result(WITHIN)


def config_flags(configs: dict[str, str]) -> list[str]:
    return [word for name, value in configs.items() for word in ("--config", f"{name}={value}")]


def call(cluster: Cluster, broker: int, api: str, version: int, **fields: Any) -> Message:
    """Sends one request to a broker."""
    with closing(Connection(cluster.kafka_port[broker])) as connection:
        connection.send(api, version, fields)
        return connection.receive(api, version)


def lead(cluster: Cluster, broker: int, topics: Sequence[str]) -> None:
    """Makes a broker the preferred leader of partition 0 of topics that all brokers have, and waits until it leads."""
    order = [{"PartitionIndex": 0, "Replicas": [broker, *(other for other in cluster.brokers if other != broker)]}]

    def leads() -> bool:
        if led_by_others := [topic for topic in topics if cluster.leaders(topic, cluster.kafka(broker))[0] != broker]:
            moves = [{"Name": topic, "Partitions": order} for topic in led_by_others]
            call(cluster, broker, "AlterPartitionReassignments", 0, Topics=moves)
            elections = [{"Topic": topic, "Partitions": [0]} for topic in led_by_others]
            raise ValueError(call(cluster, broker, "ElectLeaders", 1, TopicPartitions=elections))
        return True

    until(f"broker {broker} leads", leads, WITHIN, every=0.2, ignoring=NOT_YET)


def feature_level(cluster: Cluster) -> int:
    """The lowest level that a manager reports for the cluster."""
    return min(cluster.cluster_page(manager)["feature_level"] for manager in cluster.managers)
