"""Reads a topic from a rack with librdkafka, as ../README.md describes."""

import sys

from confluent_kafka import Consumer, KafkaException, TopicPartition


def main(bootstrap: str, topic: str, rack: str) -> None:
    config = {"bootstrap.servers": bootstrap, "client.rack": rack, "group.id": "unused", "enable.auto.commit": "false"}
    consumer = Consumer({**config, "auto.offset.reset": "error", "isolation.level": "read_committed"})
    partition = TopicPartition(topic, 0, 0)
    consumer.assign([partition])
    while True:
        if (message := consumer.poll(1)) is None:
            continue
        if message.error():
            raise KafkaException(message.error())
        _, watermark = consumer.get_watermark_offsets(partition, cached=True)
        print("record", message.offset(), watermark, (message.value() or b"").decode(), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
