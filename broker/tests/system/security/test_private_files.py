"""Other accounts of a machine cannot read the files of a node or of its bucket."""

import os
import stat

import pytest

from recovery.bucket import Directory
from system.harness.node import Node, after_shell
from until import until

STRANGER = 65534


def open_directories(root):
    return [path for path in [root, *root.rglob("*")] if path.is_dir() and path.stat().st_mode & 0o077]


def open_up(root):
    for path in [root, *root.rglob("*")]:
        if path.is_dir():
            path.chmod(0o755)


def test_new_directories_are_private_and_existing_ones_are_closed(stage, start_node):
    root = stage.dir / "bucket"
    bucket = Directory(root)
    node = start_node("--bucket", bucket.url, "--backup-interval", "1s", wrapper=after_shell("umask 022"))
    node.run("produce", "payroll", "ann earns 5000")
    until("the backup has the record", lambda: bucket.holders("ann earns 5000"), 60)
    node.stop()
    [cluster] = root.glob("[!.]*")
    assert open_directories(node.data) == open_directories(cluster) == []

    open_up(node.data)
    open_up(cluster)
    assert node.run("config", "check", "--data", node.data).stderr.count("other accounts can read") == 2

    node.start()
    node.run("produce", "payroll", "bob earns 6000")
    until("the backup has the next record", lambda: bucket.holders("bob earns 6000"), 60)
    for path in (node.data, node.data / "broker", node.data / "manager", cluster):
        assert stat.S_IMODE(path.stat().st_mode) == 0o700, path
    assert "other accounts" not in node.run("config", "check", "--data", node.data).stderr


@pytest.mark.needs("root")
def test_a_volume_of_another_owner_stays_as_it_is(stage):
    node = Node(stage)
    volume = node.data / "broker"
    node.start().stop()
    open_up(volume)
    os.chown(volume, STRANGER, STRANGER)
    volume.chmod(0o2775)

    node.start()
    node.run("produce", "payroll", "ann earns 5000")
    assert stat.S_IMODE(volume.stat().st_mode) == 0o2775
    assert [(volume / name).stat().st_mode & 0o077 for name in ("groups", "journal")] == [0, 0]
