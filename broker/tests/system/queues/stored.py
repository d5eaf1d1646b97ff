"""What a queue with one partition still stores."""

from confluent_kafka import Consumer, KafkaException, TopicPartition

from system.harness.node import Node
from until import until

WITHIN = 120


def first_offset(node: Node, topic: str) -> int:
    consumer = Consumer({"bootstrap.servers": node.bootstrap, "group.id": "unused", "log_level": 0})
    try:
        return int(consumer.get_watermark_offsets(TopicPartition(topic, 0), 10)[0])
    finally:
        consumer.close()


def wait_for_start(node: Node, topic: str, offset: int) -> None:
    """Fails if the topic deletes more."""
    what = f"{topic} deletes the records before offset {offset}"
    until(what, lambda: first_offset(node, topic) >= offset, WITHIN, every=0.5, ignoring=KafkaException)
    assert first_offset(node, topic) == offset
