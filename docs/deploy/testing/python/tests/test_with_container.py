"""Starts Flotilla with Testcontainers' Kafka module. Run it with pytest."""

from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer


def test_a_group_reads_a_record() -> None:
    with KafkaContainer("flotilla:0.1.0-dev") as kafka:
        cluster = {"bootstrap.servers": kafka.get_bootstrap_server()}

        producer = Producer(cluster)
        producer.produce("orders", "paid")
        assert producer.flush(30) == 0

        consumer = Consumer({**cluster, "group.id": "billing", "auto.offset.reset": "earliest"})
        consumer.subscribe(["orders"])
        assert consumer.poll(30).value() == b"paid"
        consumer.close()
