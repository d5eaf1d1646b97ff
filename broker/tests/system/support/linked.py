"""Runs `flotilla link` between two clusters, and compares what a consumer gets from them."""

import json
import subprocess
from contextlib import closing
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import ClusterMetadata

from clients import consumer
from cluster import NOT_YET
from stage import Process, Stage, binary, run
from until import until

WITHIN = 120
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")


def flotilla(bootstrap: str, *words: object) -> str:
    return str(run([binary("flotilla"), *words, "--bootstrap", bootstrap], within=WITHIN, check=True).stdout)


def create(bootstrap: str, topic: str, partitions: int, *configs: str) -> None:
    """Waits until the cluster takes the topic."""
    words = ["topic", "create", topic, "--partitions", partitions, *(f"--config={config}" for config in configs)]
    until(f"{topic} is created", lambda: flotilla(bootstrap, *words) or True, 300, every=0.5, ignoring=NOT_YET)


def is_in_sync(metadata: ClusterMetadata) -> bool:
    """Whether each partition has a leader, and all its replicas are in sync."""
    partitions = [it for topic in metadata.topics.values() for it in topic.partitions.values()]
    return all(it.leader >= 0 and len(it.isrs) == len(it.replicas) for it in partitions)


class Link:
    def __init__(self, stage: Stage, source: str, here: str, *flags: str) -> None:
        self.stage, self.source, self.here, self.flags = stage, source, here, flags

    def argv(self, *words: str) -> list[object]:
        source = () if words[0] == "status" else ("--from", self.source, *self.flags)
        return [binary("flotilla"), "link", *words, *source, "--bootstrap", self.here]

    def start(self, name: str = "link") -> Process:
        process: Process = self.stage.process(name, self.argv("run")).start()
        return process

    def command(self, *words: str) -> "subprocess.CompletedProcess[str]":
        done: subprocess.CompletedProcess[str] = run(self.argv(*words), within=WITHIN)
        return done

    def status(self) -> dict[str, Any]:
        return {topic["topic"]: topic for topic in json.loads(self.command("status", "--json").stdout)["topics"]}

    def wait_stopped(self, topic: str) -> str:
        """The cause of the first partition that has stopped."""
        stopped = until(f"{topic} stops", lambda: self.status()[topic]["stopped"], WITHIN, every=0.5, ignoring=NOT_YET)
        return str(stopped[0]["cause"])

    def wait_same(self, topic: str, source: str | None = None) -> int:
        """Waits until both clusters show the same records and offsets. Returns the number of records."""

        def compare() -> list[int]:
            if topic not in self.status():
                raise ValueError("it is not linked yet")
            ours, theirs = read(self.here, topic), read(source or self.source, topic)
            if ours != theirs:
                raise ValueError(
                    next((one, other) for one, other in zip([*ours, 0], [*theirs, 1], strict=False) if one != other)
                )
            return [sum(len(record) > 3 for record in ours)]

        return int(until(f"{topic} is copied", compare, WITHIN, every=0.3, ignoring=(*NOT_YET, KafkaException))[0])


def read(bootstrap: str, topic: str, isolation: str = "read_committed") -> list[tuple[Any, ...]]:
    """The records with all their fields, and the bounds of each partition."""
    with closing(consumer(bootstrap, {"isolation.level": isolation, "fetch.wait.max.ms": 50})) as reader:
        unread = set(reader.list_topics(topic, 10).topics[topic].partitions)
        found: list[tuple[Any, ...]] = [
            (number, -1, reader.get_watermark_offsets(TopicPartition(topic, number), 10)) for number in unread
        ]
        reader.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in unread])

        def is_read() -> bool:
            for it in reader.consume(10_000, 0.05):
                if not it.error():
                    found.append((it.partition(), it.offset(), it.timestamp(), it.key(), it.value(), it.headers()))
                elif it.error().code() == KafkaError._PARTITION_EOF:
                    unread.discard(it.partition())
                elif it.error().code() == KafkaError._AUTO_OFFSET_RESET:
                    # The log start has passed the reader, which now stops fetching.
                    raise KafkaException(it.error())
            return not unread

        until(f"{topic} is read", is_read, WITHIN, every=0)
        return sorted(found, key=lambda record: record[:2])


def write(bootstrap: str, topic: str, count: int, settings: dict[str, Any] | None = None, size: int = 10) -> list[str]:
    """Writes records with few keys, headers and some tombstones. Returns the errors."""
    producer = Producer(
        {"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0, **(settings or {})}
    )
    errors: list[str] = []
    for number in range(count):
        value, headers = None if number % 7 == 6 else f"{number:0{size}}", {"n": str(number), "none": None}
        producer.produce(
            topic,
            value,
            f"key-{number % 20}",
            headers=headers,
            on_delivery=lambda it, _: it and errors.append(it.name()),
        )
    return errors if producer.flush(WITHIN) == 0 else ["not flushed"]


def transact(bootstrap: str, topic: str, outcomes: str) -> Producer:
    """One transaction for each letter: c commits, a aborts, o stays open."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": f"teller-{topic}", "log_level": 0})
    producer.init_transactions(WITHIN)
    for turn, outcome in enumerate(outcomes):
        producer.begin_transaction()
        for number in range(10):
            producer.produce(topic, f"{outcome}{turn}", f"key-{(number + turn) % 25}")
        producer.flush(WITHIN)
        if outcome != "o":
            (producer.commit_transaction if outcome == "c" else producer.abort_transaction)(WITHIN)
    return producer


def commit(bootstrap: str, group: str, topic: str, offset: int) -> None:
    """With metadata, and with a leader epoch that the other cluster does not have."""
    with closing(consumer(bootstrap, {"group.id": group})) as member:
        offsets = [TopicPartition(topic, 0, offset, "note", 50)]
        until("a commit", lambda: member.commit(offsets=offsets, asynchronous=False), WITHIN, ignoring=KafkaException)


def position(bootstrap: str, group: str, topic: str) -> tuple[int, str | None, int | None]:
    with closing(consumer(bootstrap, {"group.id": group})) as member:
        [found] = member.committed([TopicPartition(topic, 0)], WITHIN)
        return found.offset, found.metadata, found.leader_epoch


def start_share_group(bootstrap: str, group: str, topic: str, offset: int) -> None:
    words = ("group", "reset-offsets", group, "--share", "--topic", topic, "--to", offset)
    until("the share group has a start", lambda: flotilla(bootstrap, *words), WITHIN, every=0.5, ignoring=NOT_YET)
