"""librdkafka can remember for minutes that a partition has no leader, so a broker that starts waits for the leaders."""

from contextlib import closing
from functools import partial

import pytest

from raw_client import TIMEOUT_MS, Client, NotYet
from system.harness.commands import WITHIN
from system.harness.node import latest_log
from until import until

PARTITIONS = 6
LEADER_NOT_AVAILABLE = 5
GAVE_UP = "some partitions have no known leader yet"


def create_topic(nodes):
    """Broker 1 is the preferred leader, so the restart of another broker causes no handover."""
    assignments = [{"PartitionIndex": index, "BrokerIds": list(nodes.members)} for index in range(PARTITIONS)]
    topic = {"Name": "lines", "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": assignments}
    with closing(Client(nodes)) as client:
        client.ask("CreateTopics", 7, Topics=[topic], timeoutMs=TIMEOUT_MS)


def leaders_at(nodes, broker):
    """Asks as soon as the port is open, which is before the broker is ready."""
    request = {"Topics": [{"Name": "lines"}], "allow": [LEADER_NOT_AVAILABLE]}
    with closing(Client(nodes)) as client:
        ask = partial(client.once, broker, "Metadata", 12, **request)
        response = until("the broker answers", ask, WITHIN, every=0.002, ignoring=NotYet)

    return [partition["LeaderId"] for partition in response["Topics"][0]["Partitions"]]


def first_answer(nodes, broker):
    """Restarts the broker. Returns the leaders that it names first, and whether it has given up waiting for them."""
    nodes[broker].stop()
    nodes[broker].launch()
    leaders = leaders_at(nodes, broker)
    nodes[broker].wait_ready()

    return leaders, GAVE_UP in latest_log(nodes[broker].process)


@pytest.mark.parametrize("count", [1, 3])
def test_the_first_answer_names_the_leaders(start_nodes, count):
    nodes = start_nodes(count)
    create_topic(nodes)

    def restart_until_conclusive():
        until("broker 1 leads", lambda: leaders_at(nodes, 1) == [1] * PARTITIONS, WITHIN)
        leaders, has_given_up = first_answer(nodes, count)
        # A start on an overloaded machine proves nothing, and is repeated.
        return None if has_given_up else leaders

    for _ in range(3):
        assert until("the broker starts without giving up", restart_until_conclusive, WITHIN) == [1] * PARTITIONS


def test_a_broker_serves_clients_if_no_leader_can_be_elected(start_nodes):
    nodes = start_nodes(3)
    create_topic(nodes)
    nodes[2].stop()
    nodes[3].stop()

    assert first_answer(nodes, 1) == ([-1] * PARTITIONS, True)
