"""A group skips no record when its topic gains a partition, or loses the end of a log."""

import os
from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, TopicPartition

from cluster import NOT_YET
from linked import Link
from raw_client import Client
from system.harness.commands import WITHIN
from system.harness.status import advises_recovery
from system.storage.damage import locate, segments
from system.storage.records import create_topic
from until import until

pytestmark = pytest.mark.timeout(300)

PROTOCOLS = ("classic", "consumer")
BATCH_HEADER_BYTES = 61


def _read(bootstrap, group, count, protocol="classic"):
    """The first records that a consumer with default settings gets. It commits them."""
    values = []

    def has_all():
        values.extend(it.value().decode() for it in consumer.consume(count - len(values), 0.2) if not it.error())
        return len(values) == count

    settings = {"bootstrap.servers": bootstrap, "group.id": group, "group.protocol": protocol, "log_level": 0}
    with closing(Consumer(settings)) as consumer:
        consumer.subscribe(["orders"])
        until(f"{group} gets {count} records", has_all, WITHIN)
    return sorted(values)


def _committed(nodes, group):
    def described():
        return [it["committed"] for it in nodes.json("group", "describe", group)["partitions"]]

    return until(f"{group} is described", described, WITHIN, every=0.2, ignoring=NOT_YET)


def _begin(nodes, group):
    nodes.run("group", "reset-offsets", group, "--topic", "orders", "--partition", 0, "--to", "latest")


def test_a_group_reads_an_added_partition_also_after_a_failover(start_nodes):
    nodes = start_nodes(3)
    nodes.run("topic", "create", "orders", "--partitions", 2)
    nodes.run("produce", "orders", "-p", 1, "before the groups")
    for protocol in PROTOCOLS:
        _begin(nodes, protocol)

    with closing(Client(nodes)) as client:
        nodes.brokers[client.coordinator("classic")].kill()
    nodes.run("topic", "alter", "orders", "--partitions", 3)
    nodes.run("produce", "orders", "-p", 0, "old partition")
    nodes.run("produce", "orders", "-p", 2, "new partition")

    for protocol in PROTOCOLS:
        assert _committed(nodes, protocol) == [0, None, 0]
        assert _read(nodes.bootstrap, protocol, 2, protocol) == ["new partition", "old partition"]

    _begin(nodes, "late")
    assert _committed(nodes, "late") == [1, None, None]


def test_a_link_copies_the_offset_of_an_added_partition(stage, start_node):
    source = start_node(name="source")
    standby = start_node()
    source.run("topic", "create", "orders", "--partitions", 1)
    _begin(source, "billing")
    link = Link(stage, source.bootstrap, standby.bootstrap)
    link.start()
    assert _committed(standby, "billing") == [0]

    source.run("topic", "alter", "orders", "--partitions", 2)
    source.run("produce", "orders", "-p", 1, "new partition")

    until("the offset is copied", lambda: _committed(standby, "billing") == [0, 0], WITHIN, every=0.2)
    assert _read(standby.bootstrap, "billing", 1) == ["new partition"]


def test_a_group_beyond_a_recovered_end_reads_all_new_records(start_nodes):
    nodes = start_nodes(1)
    (orders,) = create_topic(nodes, "orders", 1, 1)
    orders.write(b"kept")
    _begin(nodes, "behind")
    # A large batch bypasses the journal.
    orders.write(b"lost".ljust(300_000), b"lost too")
    for protocol in PROTOCOLS:
        _begin(nodes, protocol)

    # A clean stop would record the end of the log in a snapshot.
    nodes.brokers[1].kill()
    file, _ = locate(segments(nodes[1].data), b"lost too")
    os.truncate(file, file.read_bytes().index(b"lost ") - BATCH_HEADER_BYTES)
    nodes[1].start()
    nodes.wait_status("the status advises a recovery", advises_recovery)
    nodes[1].stop()
    assert "reuse" in nodes.run("log", "recover", nodes[1].data, "--yes").stdout
    nodes[1].start()
    nodes.wait_healthy()

    new = ["new 1", "new 2", "new 3"]
    nodes.run("produce", "orders", *new)
    for protocol in PROTOCOLS:
        assert _read(nodes.bootstrap, protocol, 3, protocol) == new
    assert _committed(nodes, "behind") == [1]

    nodes[1].stop()
    nodes[1].start()
    assert _committed(nodes, "classic") == [4], "an offset is lowered only once"


def test_a_group_reads_all_new_records_after_a_lost_majority(start_nodes):
    """The recovered broker coordinates no group, so another broker must ask it where the partition has resumed."""
    nodes = start_nodes(5, restore_after=3600)
    with closing(Client(nodes)) as client:
        assignments = [{"PartitionIndex": 0, "BrokerIds": [4, 5]}]
        topic = {"Name": "orders", "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": assignments}
        client.ask("CreateTopics", 7, Topics=[topic], timeoutMs=30_000)
        nodes.run("produce", "orders", "kept")
        group = next(name for name in map("group-{}".format, range(100)) if client.coordinator(name) < 4)
        client.commit(group, {"orders": 3})

    nodes.brokers[5].kill()
    nodes[4].stop()
    nodes.run("log", "recover", nodes[4].data, "--lost", 5, "--yes")
    nodes[4].start()

    new = ["new 1", "new 2", "new 3"]
    nodes.run("produce", "orders", *new)
    assert _read(nodes.bootstrap, group, 3) == new


def test_a_reset_covers_the_partitions_without_a_commit(start_node):
    node = start_node()
    node.run("topic", "create", "orders", "--partitions", 3)
    for partition in range(3):
        node.run("produce", "orders", "-p", partition, *["record"] * (partition + 1))
    _begin(node, "billing")

    node.run("group", "reset-offsets", "billing", "--shift-by", -1, "--execute")
    assert _committed(node, "billing") == [0, None, None]

    node.run("group", "reset-offsets", "billing", "--to", "latest")
    assert _committed(node, "billing") == [1, 2, 3]


def test_a_consumer_of_the_offsets_topic_gets_an_error(start_node):
    node = start_node()
    node.run("topic", "create", "orders")
    _begin(node, "billing")

    settings = {"bootstrap.servers": node.bootstrap, "group.id": "monitor", "enable.partition.eof": True}
    with closing(Consumer(settings)) as consumer:
        consumer.assign([TopicPartition("__consumer_offsets", 0, 0)])
        (event,) = until("the consumer reports something", lambda: consumer.consume(1, 0.2), WITHIN)
    assert event.error().code() == KafkaError.TOPIC_EXCEPTION

    refused = node.run("consume", "__consumer_offsets", "--from-beginning", check=False)
    assert refused.returncode != 0
    assert "internal" in refused.stderr
