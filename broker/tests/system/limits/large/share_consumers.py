"""Share consumers of librdkafka, which must get their jobs beside all other loads."""

from contextlib import suppress

from confluent_kafka import ShareConsumer

from cluster import Cluster
from raw_client import GROUP_RESOURCE, Client, batch
from until import TimedOut, until

TOPIC, PARTITIONS = "jobs", 6


class ShareConsumers:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._client = cluster, Client(cluster)
        self._client.create_topics([TOPIC], PARTITIONS)
        self._jobs: set[bytes] = set()
        self._received: dict[ShareConsumer, set[bytes]] = {}

    def work(self) -> list[str]:
        """Adds a job to each partition, and a consumer in a new group. Each consumer must get all jobs."""
        group = f"workers-{len(self._received)}"
        self._client.configure(GROUP_RESOURCE, group, {"share.auto.offset.reset": "earliest"})
        consumer = ShareConsumer({"bootstrap.servers": self._cluster.bootstrap, "group.id": group, "log_level": 0})
        consumer.subscribe([TOPIC])
        self._received[consumer] = set()
        for index in range(PARTITIONS):
            self._jobs.add(job := b"job-%d" % len(self._jobs))
            self._client.produce(TOPIC, index, batch([(None, job)]))
        with suppress(TimedOut):
            until("all consumers have all jobs", lambda: not self._poll(), 60)
        return self._poll()

    def _poll(self) -> list[str]:
        for consumer, received in self._received.items():
            received |= {message.value() for message in consumer.poll(0.05) if not message.error()}
        lacking = [len(self._jobs - received) for received in self._received.values()]
        return [f"consumer {number} lacks {count} jobs" for number, count in enumerate(lacking) if count]

    def close(self) -> None:
        for consumer in self._received:
            consumer.close()
