import json
import subprocess

import pytest
from confluent_kafka import Consumer, Producer


@pytest.fixture
def kafka():
    with subprocess.Popen(["flotilla", "serve", "--ephemeral"], stdout=subprocess.PIPE) as node:
        yield json.loads(node.stdout.readline())["kafka"]
        node.terminate()


def test_a_record_arrives(kafka):
    producer = Producer({"bootstrap.servers": kafka})
    producer.produce("orders", "paid")
    assert producer.flush(30) == 0

    consumer = Consumer({"bootstrap.servers": kafka, "group.id": "billing", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    assert consumer.poll(30).value() == b"paid"
    consumer.close()
