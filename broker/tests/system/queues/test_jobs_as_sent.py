"""A worker gets what was sent and committed, and nothing else."""

import json

import pytest
from confluent_kafka import Producer

from .http_queue import WITHIN, HttpQueue


def _abort_one_and_commit_one(node, topic):
    producer = Producer({"bootstrap.servers": node.bootstrap, "transactional.id": topic, "log_level": 0})
    producer.init_transactions(WITHIN)
    for value, end in [("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)]:
        producer.begin_transaction()
        producer.produce(topic, value)
        producer.flush(WITHIN)
        end(WITHIN)


def test_a_worker_over_http_gets_aborted_records_only_on_request(start_node):
    node = start_node()
    for name in ("registered", "existing", "chosen"):
        node.run("topic", "create", name, "--partitions=1")
        queue = HttpQueue([node], name)
        if name == "chosen":
            node.run("group", "alter", name, "--config=share.isolation.level=read_uncommitted")
        assert queue.call("POST", "/consumers", {"topic": name, "consumer": name, "shared": True})[0] == 201

        # Such is a group that a Kafka client has created.
        if name == "existing":
            assert queue.call("PATCH", f"/groups/{name}", {"configs": {"share.isolation.level": None}})[0] == 200

        _abort_one_and_commit_one(node, name)
        queue.take("committed", *(["aborted"] if name == "chosen" else []))


def test_json_lines_keep_a_list_and_read_a_lease(start_node):
    node = start_node()
    for name in ("mail", "copy"):
        node.run("queue", "create", name, "--max-fetch=0")
    node.run("queue", "send", "mail", "--json-lines", '{"key": [7], "value": [1, 2, 3], "headers": {"to": ["ann"]}}')

    status, leased = HttpQueue([node], "mail").call("POST", "/leases?queues=mail&wait_ms=20000")
    assert status == 200
    node.run("queue", "send", "copy", "--json-lines", json.dumps(leased))

    for job in [*leased["messages"], *HttpQueue([node], "copy").take("[1, 2, 3]")]:
        assert (job["key"], job["value"]) == ("[7]", "[1, 2, 3]")
        assert job["headers"] == [{"key": "to", "value": '["ann"]'}]


@pytest.mark.parametrize("partition", [1, 2**31 - 1])
def test_a_receipt_of_a_missing_partition_is_lost_and_spoils_no_other(start_node, partition):
    node = start_node()
    node.run("queue", "create", "mail", "--partitions=1")
    queue = HttpQueue([node], "mail")
    queue.send({"value": "a"})
    (job,) = queue.take("a")

    topic, _, rest = job["receipt"].split(".", 2)
    stray = f"{topic}.{partition}.{rest}"
    status, answer = queue.call("POST", "/topics/mail/acks?consumer=mail", {"accept": [stray, job["receipt"]]})

    assert (status, answer["results"]) == (409, {stray: "lost", job["receipt"]: "done"})
