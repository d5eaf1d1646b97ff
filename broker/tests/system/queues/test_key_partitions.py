"""An ordered queue does not lose its order by a name, by more partitions, or by a client's partitioner."""

import pytest
from confluent_kafka import Producer

from system.harness.node import Node

from .http_queue import WITHIN, HttpQueue

KEYS = ("ann", "bob", "eve", "joe", "kim", "sue")
CREATE = ("queue", "create", "mail", "--ordered", "--partitions=4", "--max-fetch=0")


def _refused_keys(node: Node, **configs: str) -> int:
    errors = []
    producer = Producer({"bootstrap.servers": node.bootstrap, **configs})
    for key in KEYS:
        producer.produce("mail", "job" * 100, key, on_delivery=lambda error, _: errors.append(error))
        assert producer.flush(WITHIN) == 0
    return len([error for error in errors if error])


def test_a_new_queue_with_a_fifo_name_is_ordered(start_node):
    node = start_node()
    gateway = HttpQueue([node], "")
    node.run("queue", "create", "a.fifo", "--on-failure=hold")
    assert gateway.call("POST", "/queues", {"name": "b.fifo"})[0] == 201
    assert all(node.json("queue", "describe", name)["ordered"] for name in ("a.fifo", "b.fifo"))

    for name in ("a.fifo", "c.fifo"):
        refused = node.run("queue", "create", name, "--ordered=false", check=False)
        assert refused.returncode != 0 and "always ordered" in refused.stderr
        assert gateway.call("POST", "/queues", {"name": name, "ordered": False})[0] == 400

    node.run("group", "alter", "b.fifo", "--config=share.delivery.order=none")
    node.run("queue", "create", "b.fifo")
    assert not node.json("queue", "describe", "b.fifo")["ordered"]


def test_an_ordered_queue_gets_more_partitions_only_without_unfinished_jobs(start_node):
    node = start_node()
    node.run(*CREATE)
    queue = HttpQueue([node], "mail")
    queue.send({"key": "ann", "value": "pay"}, {"key": "bob", "value": "remind", "id": "later", "delay_ms": 3_600_000})

    refused = node.run("topic", "alter", "mail", "--partitions=5", check=False)
    assert refused.returncode == 1 and "has unfinished jobs (2)" in refused.stderr

    queue.accept(*queue.take("pay"))
    status, answer = queue.call("PATCH", "/topics/mail", {"partitions": 5})
    assert status == 409 and "has unfinished jobs (1)" in answer["error"]

    node.run("queue", "cancel", "mail", "--id=later")
    node.run("topic", "alter", "mail", "--partitions=5")


def test_an_open_transaction_in_a_new_partition_counts_as_unfinished(start_node):
    node = start_node()
    node.run(*CREATE)
    producer = Producer({"bootstrap.servers": node.bootstrap, "transactional.id": "sender"})
    producer.init_transactions(WITHIN)
    node.run("topic", "alter", "mail", "--partitions=5")

    producer.begin_transaction()
    producer.produce("mail", "job", partition=4)
    assert producer.flush(WITHIN) == 0

    refused = node.run("topic", "alter", "mail", "--partitions=6", check=False)
    assert refused.returncode == 1 and "has unfinished jobs (1)" in refused.stderr


@pytest.mark.parametrize("codec", ["none", "zstd"])
def test_a_new_ordered_queue_refuses_a_key_in_the_wrong_partition(start_node, codec):
    node = start_node()
    node.run(*CREATE)
    compression = {"compression.type": codec}
    assert _refused_keys(node, **compression) == len(KEYS)
    assert _refused_keys(node, **compression, partitioner="murmur2_random") == 0
    node.wait_notice("has refused jobs of the ordered queue 'mail'", "murmur2_random")

    queue = HttpQueue([node], "mail")
    for headers in ({}, {"Idempotency-Key": "pay"}):
        answers = [queue.call("POST", f"/topics/mail/messages?key=ann&partition={at}", b"", headers) for at in range(4)]
        assert sorted(status for status, _ in answers) == [201, 400, 400, 400]
        assert all("partitioner=murmur2_random" in answer["error"] for status, answer in answers if status == 400)

    node.run("group", "alter", "mail", "--config=share.key.partition.check=off")
    node.run(*CREATE)
    assert _refused_keys(node, **compression) == 0


def test_a_queue_of_level_14_stores_such_keys_and_the_status_reports_them(start_node):
    node = start_node("--max-feature-level", 14)
    node.run(*CREATE)
    assert _refused_keys(node) == 0
    node.wait_notice("has stored jobs of the ordered queue 'mail'", "murmur2_random")

    refused = node.run("group", "alter", "mail", "--config=share.key.partition.check=refuse", check=False)
    assert refused.returncode == 1 and "feature level 15" in refused.stderr


def test_adding_an_order_warns_of_unfinished_jobs_in_several_partitions(start_node):
    node = start_node()
    for name, partitions, jobs, warns in (("a", 3, 1, True), ("b", 3, 0, False), ("c", 1, 1, False)):
        node.run("queue", "create", name, f"--partitions={partitions}")
        for _ in range(jobs):
            node.run("queue", "send", name, "--key=ann", "old")

        assert ("Let these jobs finish" in node.run("queue", "create", name, "--ordered").stderr) == warns
        assert "Warning" not in node.run("queue", "create", name, "--ordered").stderr
