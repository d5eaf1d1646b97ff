"""A node notices that its data directory is new, deleted or replaced."""

import shutil

import pytest

from cluster import Cluster
from system.harness.commands import WITHIN
from system.harness.node import ready_line


@pytest.mark.parametrize("part", [".", "manager", "broker/groups", "broker/journal"])
def test_a_node_exits_when_its_data_vanishes(stage, start_node, part):
    node = start_node(default_ports=True)
    node.run("produce", "orders", "first")

    node.process.expect_exit(74)
    (node.data / part).rename(stage.dir / "gone")

    assert node.process.child.wait(WITHIN) == 74


def test_separate_programs_exit_when_a_copy_replaces_their_directory(stage):
    cluster = Cluster(stage)
    cluster.start().wait_ready()

    for node, process in ((1, cluster.brokers[1]), (101, cluster.managers[101])):
        process.expect_exit(74)
        process.pause()
        original = cluster.data(node).rename(stage.dir / f"original-{node}")
        shutil.copytree(original, cluster.data(node))
        process.resume()

        assert process.child.wait(WITHIN) == 74
        assert "the data directory was deleted or replaced" in process.log_since()


def test_only_the_first_ready_line_announces_a_new_cluster(start_node):
    node = start_node(default_ports=True)
    assert "new cluster" in ready_line(node.process)

    node.restart()
    assert "new cluster" not in ready_line(node.process)
