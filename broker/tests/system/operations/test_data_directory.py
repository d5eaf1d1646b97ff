"""A node notices that its data directory is new, deleted or replaced."""

import shutil

import pytest

from cluster import Cluster

from .single_node import WITHIN, SingleNode


@pytest.mark.parametrize("part", [".", "manager", "broker/groups", "broker/journal"])
def test_a_node_exits_when_its_data_vanishes(stage, part):
    node = SingleNode(stage)
    node.start()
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


def test_only_the_first_ready_line_announces_a_new_cluster(stage):
    node = SingleNode(stage)

    assert "new cluster" in node.start()
    assert "new cluster" not in node.restart()
