"""Configs that people bring from Apache Kafka: generous limits, protected topics, and PLAIN without TLS."""

import re
import subprocess
import urllib.error
import urllib.request
from contextlib import closing
from typing import Any

import pytest
from confluent_kafka import KafkaError, Producer

from stage import binary
from system.differential.connection import Connection
from system.harness.node import Node
from until import until

LIMIT_WARNING = "is accepted, but the limit that applies is 15728640 bytes"


def test_a_generous_limit_refuses_only_a_batch_that_is_too_large(start_node) -> None:
    node = start_node(env={"FLOTILLA_MESSAGE_MAX_BYTES": "16000000"})
    until("the node warns", lambda: f"message.max.bytes=16000000 {LIMIT_WARNING}" in node.process.log_since(), 60)

    node.run("topic", "create", "inherits")
    created = node.run("topic", "create", "own", "-c", "max.message.bytes=25000000", check=False)
    altered = node.run("topic", "alter", "own", "-c", "max.message.bytes=2147483647", check=False)
    for result in (created, altered):
        assert result.returncode == 0
        assert LIMIT_WARNING in result.stderr

    for topic in ("inherits", "own"):
        assert _send(node, topic, 15_800_000) == KafkaError.MSG_SIZE_TOO_LARGE
        assert _send(node, topic, 15_700_000) is None

    assert LIMIT_WARNING in node.run("cluster", "config", "set", "message.max.bytes=1GiB").stderr


def test_a_node_logs_a_generous_limit_only_for_a_topic_that_it_creates(start_node) -> None:
    node = start_node()
    limit = ["-c", "max.message.bytes=25000000"]

    assert node.run("topic", "create", "refused", "--replicas", "3", *limit, check=False).returncode == 1
    node.run("topic", "create", "created", *limit)

    warnings = until("the node warns", lambda: re.findall(f".*{LIMIT_WARNING}.*", node.process.log_since()), 60)
    assert ["topic=created" in line for line in warnings] == [True]


def test_nothing_deletes_a_topic_while_deletion_is_disabled(start_node) -> None:
    node = start_node(env={"FLOTILLA_DELETE_TOPIC_ENABLE": "false"})
    until("the config applies", lambda: _deletion_errors(node, 5, "absent") == [KafkaError.TOPIC_DELETION_DISABLED], 60)
    node.run("queue", "create", "jobs")
    node.run("produce", "jobs", "first")
    node.post("/topics/jobs/leases?consumer=jobs&wait_ms=20000", b"")
    assert "jobs" in node.run("group", "list").stdout

    assert _deletion_errors(node, 2, "jobs") == [KafkaError.INVALID_REQUEST]
    assert _deletion_errors(node, 3, "jobs") == [KafkaError.TOPIC_DELETION_DISABLED]
    for kind in ("topic", "queue"):
        refused = node.run(kind, "delete", "jobs", "--yes", check=False)
        assert refused.returncode == 1
        assert "delete.topic.enable is false" in refused.stderr

    request = urllib.request.Request(f"{node.url()}/topics/jobs", method="DELETE")
    with pytest.raises(urllib.error.HTTPError, match="409"):
        urllib.request.urlopen(request, timeout=60)
    assert "jobs" in node.run("group", "list").stdout

    node.run("cluster", "config", "set", "delete.topic.enable=true")
    until("the queue is deleted", lambda: node.run("queue", "delete", "jobs", "--yes", check=False).returncode == 0, 60)
    assert "jobs" not in node.run("topic", "list").stdout


def test_plain_works_without_tls_only_after_the_switch(start_node) -> None:
    node = start_node()
    create = [binary("flotilla"), "user", "create", "ann", "--bootstrap", node.bootstrap]
    subprocess.run(create, input=b"ann's secret\n", timeout=120, check=True)
    assert _login_error(node, "ann's secret") == KafkaError.UNSUPPORTED_SASL_MECHANISM

    node.run("cluster", "config", "set", "sasl.plain.without.tls.enable=true")
    node.run("cluster", "superuser", "ann")
    node.run("cluster", "access", "on")
    until("ann can log in", lambda: _login_error(node, "ann's secret") == 0, 60)
    assert _login_error(node, "a wrong password") == KafkaError.SASL_AUTHENTICATION_FAILED


def _send(node: Node, topic: str, size: int) -> int | None:
    """Produces one record, and returns the error code."""
    errors: list[Any] = []
    producer = Producer({"bootstrap.servers": node.bootstrap, "message.max.bytes": 2 * size})
    producer.produce(topic, bytes(size), on_delivery=lambda error, _: errors.append(error))

    assert producer.flush(120) == 0
    return errors[0].code() if errors[0] else None


def _deletion_errors(node: Node, version: int, topic: str) -> list[int]:
    with closing(Connection(node.ports["kafka"])) as connection:
        connection.send("DeleteTopics", version, {"TopicNames": [topic], "TimeoutMs": 30_000})
        return [result["ErrorCode"] for result in connection.receive("DeleteTopics", version)["Responses"]]


def _login_error(node: Node, password: str) -> int:
    with closing(Connection(node.ports["kafka"])) as connection:
        connection.send("SaslHandshake", 1, {"Mechanism": "PLAIN"})
        if error := connection.receive("SaslHandshake", 1)["ErrorCode"]:
            return int(error)

        connection.send("SaslAuthenticate", 1, {"AuthBytes": f"\0ann\0{password}".encode()})
        return int(connection.receive("SaslAuthenticate", 1)["ErrorCode"])
