"""Creates topics, and says what librdkafka reads in them."""

from confluent_kafka.admin import AdminClient, NewTopic

import committed
from cluster import Cluster
from compacted import difference
from transactions.raw import WITHIN


def create(cluster: Cluster, topic: str, partitions: int = 1, configs: dict[str, str] | None = None) -> str:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    admin.create_topics([NewTopic(topic, partitions, len(cluster.brokers), config=configs or {})])[topic].result(WITHIN)
    cluster.wait_led(topic, partitions)
    return topic


def values(cluster: Cluster, topic: str, isolation: str = "read_committed") -> list[str]:
    """The values of one partition after the other."""
    return committed.values(committed.read(cluster.bootstrap, topic, isolation))


def differs(cluster: Cluster, topic: str, expected: list[str], isolation: str = "read_committed") -> list[str]:
    return difference(values(cluster, topic, isolation), expected)
