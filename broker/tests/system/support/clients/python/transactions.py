"""The commands of "Transactions" in ../README.md: transactions.py librdkafka|kafka-python BOOTSTRAP"""

import sys
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import closing
from typing import Any

import confluent_kafka
import kafka
from kafka.structs import OffsetAndMetadata


class Library(ABC):
    """Both libraries have the same names for the methods that begin and end a transaction."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        self.producers: dict[str, Any] = {}

    def obey(self, words: list[str]) -> str:
        match words:
            case ["init", name, transactional_id, timeout]:
                self.producers[name] = self.start(transactional_id, int(timeout))
            case ["begin" | "commit" | "abort" as verb, name]:
                getattr(self.producers[name], f"{verb}_transaction")()
            case ["send", name, topic, partitions, *values]:
                self.send(self.producers[name], topic, int(partitions), values)
            case ["copy", group, source, target, count, outcome]:
                self.copy(group, source, target, int(count), outcome)
            case ["read", topic, last]:
                return self.read(topic, last)
            case ["guess"]:
                return self.guess()
            case _:
                raise ValueError(words)
        return ""

    def copy(self, group: str, source: str, target: str, count: int, outcome: str) -> None:
        producer = self.start(group, 60_000)
        with closing(self.consumer(group)) as consumer:
            consumer.subscribe([source])
            values: list[str] = []
            while len(values) < count:
                values += self.poll(consumer)
            producer.begin_transaction()
            self.send(producer, target, 1, values)
            self.send_offsets(producer, consumer)
            getattr(producer, f"{outcome}_transaction")()

    def read(self, topic: str, last: str) -> str:
        with closing(self.consumer("reader")) as consumer:
            consumer.assign([self.first_partition(topic)])
            values: list[str] = []
            while values[-1:] != [last]:
                values += self.poll(consumer)
            return " ".join(values)

    def guess(self) -> str:
        raise NotImplementedError("this library does not guess the release")

    @abstractmethod
    def start(self, transactional_id: str, timeout: int) -> Any: ...

    @abstractmethod
    def send(self, producer: Any, topic: str, partitions: int, values: Sequence[str]) -> None: ...

    @abstractmethod
    def send_offsets(self, producer: Any, consumer: Any) -> None: ...

    @abstractmethod
    def consumer(self, group: str) -> Any: ...

    @abstractmethod
    def first_partition(self, topic: str) -> Any: ...

    @abstractmethod
    def poll(self, consumer: Any) -> list[str]:
        """At most one value."""


class Librdkafka(Library):
    def start(self, transactional_id: str, timeout: int) -> confluent_kafka.Producer:
        config = {"transactional.id": transactional_id, "transaction.timeout.ms": timeout, "batch.num.messages": 4}
        producer = confluent_kafka.Producer({"bootstrap.servers": self.bootstrap, **config})
        producer.init_transactions()
        return producer

    def send(self, producer: Any, topic: str, partitions: int, values: Sequence[str]) -> None:
        producer.list_topics(topic)  # Without known leaders, it would wait for up to a second.
        errors = []
        for value in values:
            for partition in range(partitions):
                producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush()
        if error := next(filter(None, errors), None):
            raise confluent_kafka.KafkaException(error)

    def send_offsets(self, producer: Any, consumer: Any) -> None:
        offsets = consumer.position(consumer.assignment())
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())

    def consumer(self, group: str) -> confluent_kafka.Consumer:
        config = {"isolation.level": "read_committed", "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        return confluent_kafka.Consumer({"bootstrap.servers": self.bootstrap, "group.id": group, **config})

    def first_partition(self, topic: str) -> confluent_kafka.TopicPartition:
        return confluent_kafka.TopicPartition(topic, 0, confluent_kafka.OFFSET_BEGINNING)

    def poll(self, consumer: Any) -> list[str]:
        message = consumer.poll(0.1)
        if message is not None and message.error():
            raise confluent_kafka.KafkaException(message.error())
        return [] if message is None else [message.value().decode()]


class KafkaPython(Library):
    def start(self, transactional_id: str, timeout: int) -> kafka.KafkaProducer:
        producer = kafka.KafkaProducer(
            bootstrap_servers=self.bootstrap.split(","),
            transactional_id=transactional_id,
            transaction_timeout_ms=timeout,
            batch_size=200,
        )
        producer.init_transactions()
        return producer

    def send(self, producer: Any, topic: str, partitions: int, values: Sequence[str]) -> None:
        sent = [producer.send(topic, value.encode(), partition=it) for value in values for it in range(partitions)]
        for acknowledgement in sent:
            acknowledgement.get()

    def send_offsets(self, producer: Any, consumer: Any) -> None:
        offsets = {it: OffsetAndMetadata(consumer.position(it), "", -1) for it in consumer.assignment()}
        producer.send_offsets_to_transaction(offsets, consumer.group_metadata())

    def consumer(self, group: str) -> kafka.KafkaConsumer:
        return kafka.KafkaConsumer(
            bootstrap_servers=self.bootstrap.split(","),
            group_id=group,
            isolation_level="read_committed",
            enable_auto_commit=False,
            auto_offset_reset="earliest",
        )

    def first_partition(self, topic: str) -> kafka.TopicPartition:
        return kafka.TopicPartition(topic, 0)

    def poll(self, consumer: Any) -> list[str]:
        return [record.value.decode() for records in consumer.poll(1000, max_records=1).values() for record in records]

    def guess(self) -> str:
        with closing(kafka.KafkaProducer(bootstrap_servers=self.bootstrap.split(","))) as producer:
            return ".".join(map(str, producer.config["api_version"]))


def main() -> None:
    library = {"librdkafka": Librdkafka, "kafka-python": KafkaPython}[sys.argv[1]](sys.argv[2])
    for line in sys.stdin:
        try:
            print("answer: ok", library.obey(line.split()), flush=True)
        except Exception as error:  # The test judges it.
            print("answer: error", repr(error), flush=True)


if __name__ == "__main__":
    main()
