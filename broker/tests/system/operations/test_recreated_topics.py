"""A broker that has missed a topic's deletion acknowledges no record that is meant for a new topic of the same name."""

from contextlib import closing

import pytest

import compacted
from cluster import NOT_YET
from raw_client import Client, batch, error_codes
from switchboard import NODES, Switchboard
from system.harness.commands import WITHIN
from until import until

pytestmark = pytest.mark.timeout(300)

MANAGERS = (101, 102, 103)
POLICY_VIOLATION = 44


@pytest.fixture
def cluster(stage):
    with closing(Switchboard(stage)) as cluster:
        cluster.start().wait_ready()
        until("the cluster has level 15", lambda: compacted.feature_level(cluster) >= 15, WITHIN, ignoring=NOT_YET)
        yield cluster


def _create(cluster, via, replicas):
    assignments = [{"PartitionIndex": 0, "BrokerIds": replicas}]
    topic = {"Name": "orders", "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": assignments}
    return compacted.call(cluster, via, "CreateTopics", 7, Topics=[topic], timeoutMs=30_000)["Topics"][0]


def _delete(cluster, via):
    response = compacted.call(cluster, via, "DeleteTopics", 5, TopicNames=["orders"], TimeoutMs=30_000)
    assert not set(error_codes(response))


def _acknowledges(cluster, broker):
    """Version 9 identifies the topic by its name."""
    data = [{"Name": "orders", "PartitionData": [{"Index": 0, "Records": batch([(None, b"record")])}]}]
    response = compacted.call(cluster, broker, "Produce", 9, Acks=-1, TimeoutMs=3_000, TopicData=data)
    return not set(error_codes(response))


def _await_acknowledgement(cluster, broker):
    until(f"broker {broker} acknowledges", lambda: _acknowledges(cluster, broker), WITHIN, every=0.2)


def _links(brokers, others):
    return [(broker, other) for broker in brokers for other in others if other != broker]


@pytest.mark.parametrize("unreachable", [MANAGERS, NODES], ids=["from the managers", "from all nodes"])
def test_the_only_replica_stops_before_the_name_is_reused(cluster, unreachable):
    assert _create(cluster, 1, [3])["ErrorCode"] == 0
    _await_acknowledgement(cluster, 3)

    cluster.cut(*_links([3], unreachable))
    _delete(cluster, 1)
    assert _create(cluster, 1, [1])["ErrorCode"] == 0

    assert not _acknowledges(cluster, 3)
    _await_acknowledgement(cluster, 1)


def test_the_only_replica_continues_without_the_managers(cluster):
    assert _create(cluster, 1, [3])["ErrorCode"] == 0
    until("broker 3 leads", lambda: cluster.leaders("orders", cluster.kafka(3)) == {0: 3}, WITHIN, ignoring=NOT_YET)

    cluster.cut(*_links([1, 2, 3], MANAGERS))

    _await_acknowledgement(cluster, 3)


def test_a_cut_off_majority_holds_the_name_until_it_learns_of_the_deletion(cluster):
    assert _create(cluster, 1, [3, 2, 1])["ErrorCode"] == 0
    compacted.lead(cluster, 3, ["orders"])
    _await_acknowledgement(cluster, 3)

    cluster.cut(*_links([2, 3], MANAGERS))
    _delete(cluster, 1)
    refused = _create(cluster, 1, [1])
    assert refused["ErrorCode"] == POLICY_VIOLATION
    assert "broker 2 has not confirmed the deletion" in refused["ErrorMessage"]

    cluster.cut(*_links([3], MANAGERS))
    until("the name is free", lambda: _create(cluster, 1, [1])["ErrorCode"] == 0, WITHIN, every=0.2)
    assert not _acknowledges(cluster, 3)


def test_a_frozen_broker_does_not_acknowledge_when_it_resumes(start_nodes):
    nodes = start_nodes(4, restore_after=3600)
    assert _create(nodes, 1, [4])["ErrorCode"] == 0
    _await_acknowledgement(nodes, 4)

    nodes.brokers[4].pause()
    _delete(nodes, 1)
    assert _create(nodes, 1, [1])["ErrorCode"] == 0
    nodes.brokers[4].resume()

    assert not _acknowledges(nodes, 4)


def test_a_topic_is_recreated_while_a_broker_is_dead(start_nodes):
    nodes = start_nodes(3, restore_after=3600)
    nodes.run("topic", "create", "orders", "--partitions", 3)
    nodes.run("produce", "orders", "old")
    nodes.brokers[3].kill()

    with closing(Client(nodes)) as client:
        client.delete_topics(["orders"])
    nodes.run("topic", "create", "orders", "--partitions", 1)

    nodes.run("produce", "orders", "new")
    assert nodes.run("consume", "orders", "--from-beginning").stdout.split() == ["new"]
