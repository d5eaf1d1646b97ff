"""A new replication factor pins nothing. Pins are shown, and can be removed."""

from collections import Counter

from confluent_kafka.admin import AdminClient, NewTopic

from system.harness.commands import WITHIN
from system.harness.status import broker_of, find_notice, is_healthy
from system.storage.records import create_topic
from until import until


def described(nodes, topic):
    return nodes.json("topic", "describe", topic)["partitions"]


def test_a_topic_with_a_new_replication_factor_stays_balanced(start_nodes):
    nodes = start_nodes(3)
    partitions = create_topic(nodes, "orders", 12, 1)
    for partition in partitions:
        partition.write(b"before the change")

    for _ in range(2):
        nodes.run("topic", "alter", "orders", "--replicas", 3)
    until("all replicas are in sync", lambda: {len(it["in-sync"]) for it in described(nodes, "orders")} == {3}, WITHIN)
    assert Counter(it["replicas"][0] for it in described(nodes, "orders")) == {1: 4, 2: 4, 3: 4}
    assert not any(it["pinned"] for it in described(nodes, "orders"))

    refused = nodes.run("topic", "alter", "orders", "--replicas", 4, check=False)
    assert "4 replicas need 4 registered brokers, found 3" in refused.stderr

    nodes.add()
    nodes.wait_status("broker 4 has its share", lambda it: broker_of(it, 4)["partitions"] == 9 and is_healthy(it))
    nodes.run("topic", "alter", "orders", "--replicas", 1)
    until("one replica is left", lambda: {len(it) for it in nodes.replicas("orders")} == {1}, WITHIN)
    assert [partition.missing() for partition in partitions] == [[]] * 12


def test_a_pin_that_prevents_balancing_is_named_until_it_is_removed(start_nodes):
    nodes = start_nodes(4)
    admin = AdminClient({"bootstrap.servers": nodes.bootstrap})
    admin.create_topics([NewTopic("chosen", 4, replica_assignment=[[1, 2, 3]] * 4)])["chosen"].result(WITHIN)

    nodes.wait_notice("pinned to brokers: chosen.", "--unpin")
    dry_run = nodes.run("cluster", "rebalance", "--dry-run").stdout
    assert "pinned to brokers: chosen." in dry_run
    assert "spread evenly" not in dry_run
    assert "Pinned partitions: all." in nodes.run("topic", "describe", "chosen").stdout
    assert nodes.run("cluster", "partitions").stdout.count("(pinned)") == 4

    assert [nodes.json("topic", "alter", "chosen", "--unpin")["unpinned"] for _ in range(2)] == [4, 0]
    nodes.wait_status("broker 4 has its share", lambda it: broker_of(it, 4)["partitions"] == 3 and is_healthy(it))
    assert not find_notice(nodes.status(), "pinned")
    assert "does not exist" in nodes.run("topic", "alter", "absent", "--unpin", check=False).stderr
