"""Every manager says why a partition has another leader, although only the leading manager has decided it."""

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from system.harness.commands import WITHIN
from until import until

COUNTS = "the number of partitions that each broker leads"


def wait_event(nodes, text):
    def has_event(node):
        return text in nodes.run("cluster", "events", "--http", nodes[node].url("manager-http")).stdout

    until(f"every manager says: {text}", lambda: all(map(has_event, nodes.running())), WITHIN, every=0.5)


@pytest.mark.long
def test_balancing_a_demotion_and_the_return_are_named_as_causes(start_nodes):
    nodes = start_nodes(3)
    admin = AdminClient({"bootstrap.servers": nodes.bootstrap})
    admin.create_topics([NewTopic("orders", 3, replica_assignment=[[1, 2, 3]] * 3)])["orders"].result(WITHIN)
    nodes.wait_healthy()

    nodes.run("topic", "alter", "orders", "--unpin")
    nodes.wait_notice("another preferred leader", COUNTS)
    wait_event(nodes, f"(previously broker 1): the managers even out {COUNTS}")

    nodes.run("cluster", "demote", 1)
    wait_event(nodes, "(previously broker 1): broker 1 is demoted for maintenance")

    nodes.run("cluster", "demote", 1, "--undo")
    wait_event(nodes, "the leadership returns to the preferred leader")
