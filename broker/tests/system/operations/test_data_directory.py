"""A node notices that its data directory is new, deleted or replaced."""

import shutil

import pytest

from cluster import Cluster
from system.harness.commands import WITHIN
from system.harness.node import Node, latest_log, ready_line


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


def test_a_node_with_a_marker_founds_a_cluster_only_once(stage, start_node):
    marker = stage.dir / "has-data"
    node = start_node("--data-marker", marker)
    node.run("produce", "orders", "first")
    node.stop()

    volume = node.data.rename(stage.dir / "unmounted")
    node.data.mkdir()
    node.launch()
    node.process.expect_exit(1)
    assert node.process.child.wait(WITHIN) == 1
    assert f"delete the file {marker}" in latest_log(node.process)
    assert not list(node.data.iterdir())

    volume.rename(node.data)
    node.start()
    assert node.run("consume", "orders", "--from-beginning").stdout == "first\n"

    node.stop()
    shutil.rmtree(node.data)
    marker.unlink()
    node.start()
    assert "new cluster" in ready_line(node.process)
    assert marker.exists()


@pytest.mark.parametrize("folder, remedy", [("missing", "this user can write to"), ("data", "on another volume")])
def test_a_marker_that_cannot_work_stops_the_node(stage, folder, remedy):
    node = Node(stage, "--data-marker", stage.dir / folder / "has-data", data=stage.dir / "data")
    node.launch()
    node.process.expect_exit(1)

    assert node.process.child.wait(WITHIN) == 1
    assert remedy in latest_log(node.process)
