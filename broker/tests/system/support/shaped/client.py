"""librdkafka, set up for large records and for topics with chosen replicas."""

import os
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from until import until

WITHIN = 120
MAX_BATCH_BYTES = 12_000_000


class Client:
    """With `authority`, the file of a CA certificate, the client uses TLS."""

    def __init__(self, bootstrap: str, authority: Path | None = None) -> None:
        self.settings: dict[str, object] = {"bootstrap.servers": bootstrap, "log_level": 0}
        if authority:
            self.settings |= {"security.protocol": "ssl", "ssl.ca.location": str(authority)}

        self.admin = AdminClient(self.settings)
        self._producer = Producer(self.settings | {"enable.idempotence": True, "message.max.bytes": MAX_BATCH_BYTES})

    def create(self, topic: str, replicas: list[list[int]]) -> None:
        """`replicas` lists the brokers of each partition, with the leader first."""
        config = {"max.message.bytes": str(MAX_BATCH_BYTES)}
        wanted = NewTopic(topic, len(replicas), replica_assignment=replicas, config=config)
        self.admin.create_topics([wanted])[topic].result(WITHIN)

        until(f"{topic} is settled", lambda: self.is_settled(topic), WITHIN, every=0.2, ignoring=KafkaException)

    def is_settled(self, topic: str) -> bool:
        """Whether each partition has its preferred leader, and all replicas are in sync."""
        partitions = self.admin.list_topics(topic, timeout=10).topics[topic].partitions.values()
        settled = [it.leader == it.replicas[0] and len(it.isrs) == len(it.replicas) for it in partitions]
        return bool(settled) and all(settled)

    def begin(self, topic: str, size: int, count: int = 1, partitions: int = 1) -> Callable[[], bool]:
        """Sends records of random bytes. Returns a function that reports whether all are acknowledged."""
        value = os.urandom(size)
        results: list[KafkaError | None] = []
        for number in range(count):
            partition = number % partitions
            self._producer.produce(topic, value, None, partition, lambda error, _: results.append(error))

        def is_acknowledged() -> bool:
            self._producer.poll(0)
            assert not any(results), f"a record for {topic} has failed: {next(filter(None, results))}"
            return len(results) == count

        return is_acknowledged

    def send(self, topic: str, size: int, count: int = 1, partitions: int = 1) -> None:
        """Like `begin`, but waits for the acknowledgements."""
        until(f"{topic} stores the records", self.begin(topic, size, count, partitions), WITHIN, every=0.01)
