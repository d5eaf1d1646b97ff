"""Nodes serve only from feature level 14 on. A new cluster and old data rise to that level first."""

import os
import shutil
import socket
import tarfile
from contextlib import closing
from pathlib import Path

import pytest

import migration
import rising
import stored_jobs
import stored_state
from archives import FIXTURES
from cluster import NOT_YET, Cluster
from compacted import feature_level
from held import HeldTopics
from reserved import ReservedName
from stage import binary, run
from system.differential.connection import Connection
from system.harness.commands import WITHIN
from system.harness.node import Node
from system.upgrades.test_old_disks import read_queue
from until import until

READERS = {
    "v1": migration.read_queue,
    "queue": read_queue,
    "nodes": stored_state.read,
    "jobs": stored_jobs.read,
}
# The fixtures of whole clusters below level 14.
QUICK = "jobs-5aebd7cb"
OTHERS = (
    "v1-queue",
    "queue-0.1.0",
    *(f"nodes-{release}" for release in ("0.1.0", "5312df17", "82d7d622", "1ec1b76b", "b17b8c9f", "5aebd7cb")),
)


def needs_old_build(test):
    skip = pytest.mark.skipif("E2E_OLD_BIN" not in os.environ, reason="E2E_OLD_BIN is not set: run .ci/upgrade")
    return pytest.mark.long(pytest.mark.old_build(skip(test)))


def unpack(stage, fixture):
    with tarfile.open(FIXTURES / f"{fixture}.tar.xz") as archive:
        archive.extractall(stage.dir)


def switch(process, held_at=None):
    """Starts the process with this version, or with the previous version and a held level."""
    program = Path(os.environ["E2E_OLD_BIN"]) / "flotilla" if held_at else binary("flotilla")
    flags = [word for word in process.argv[1:] if not word.startswith("--max-feature-level")]
    process.argv = [str(program), *flags, *([f"--max-feature-level={held_at}"] if held_at else [])]
    process.start()


def upgrade_all_at_once(cluster):
    for process in cluster.nodes.values():
        assert process.terminate(WITHIN) == 0
    for process in cluster.nodes.values():
        switch(process)

    cluster.wait_ready()
    rising.wait_newest(cluster)
    cluster.wait_no_problems("after the upgrade")


def after_a_refused_rolling_upgrade(cluster):
    for process in cluster.nodes.values():
        # The setting lowers no level, so this holds the cluster at the level of its fixture.
        switch(process, held_at=1)
    cluster.wait_ready().wait_no_problems("with the previous version")
    level = feature_level(cluster)

    positions = {process: process.log_size() for process in (cluster.managers[101], cluster.brokers[1])}
    for process in positions:
        assert process.terminate(WITHIN) == 0
        switch(process)
        process.expect_exit(1)
    for process, position in positions.items():
        until("the node exits", lambda process=process: not process.alive, WITHIN)
        assert f"is running and holds the cluster at feature level {level}" in process.log_since(position)

    for process in positions:
        switch(process, held_at=1)
    cluster.wait_ready().wait_no_problems("after the return to the previous version")
    assert feature_level(cluster) == level

    upgrade_all_at_once(cluster)


def test_a_broker_that_has_lost_its_metadata_votes_while_the_managers_are_down(stage):
    cluster = Cluster(stage, managers=(101,)).start().wait_ready()
    cluster.create_topic("orders", 3)
    cluster.wait_no_problems("before the faults")
    for node in (101, 3):
        cluster.nodes[node].kill()

    # Until the broker's next start, its journal could restore the removed files.
    broker = cluster.nodes[2]
    assert broker.terminate(WITHIN) == 0
    position = broker.log_size()
    broker.start()
    until("the broker has started", lambda: "serve: started" in broker.log_since(position), WITHIN)
    assert broker.terminate(WITHIN) == 0

    (metadata,) = cluster.data(2).glob("groups/0000000000000000.*")
    shutil.rmtree(metadata)
    broker.start()
    until("the broker finds the damage", lambda: "this log is damaged" in broker.log_since(position), WITHIN)

    for partition in range(3):
        produce = ["produce", "orders", "voted", "--partition", partition, "--bootstrap", cluster.kafka(1)]
        until("broker 1 commits", lambda it=produce: run([binary("flotilla"), *it]).returncode == 0, WITHIN)

    cluster.nodes[101].start()
    via = cluster.kafka(1)
    until("broker 2 leads again", lambda: 2 in cluster.leaders("orders", via).values(), WITHIN, ignoring=NOT_YET)


def test_the_first_client_of_a_new_cluster_sees_the_newest_level(stage):
    node = Node(stage)
    node.launch()

    port = node.ports["kafka"]
    until("the port is bound", lambda: socket.create_connection(("127.0.0.1", port)), WITHIN, ignoring=OSError).close()
    with closing(Connection(port)) as connection:
        connection.send("ApiVersions", 4, rising.SOFTWARE)
        assert rising.announced_level(connection) == rising.NEWEST


def test_a_limit_below_level_14_is_refused_before_the_data_is_touched(stage):
    data, config = stage.dir / "data", stage.dir / "flotilla.toml"
    config.write_text("max-feature-level = 13\n")
    node = ("--id=1", "--managers=1=127.0.0.1:7101", "--max-feature-level=13")

    for program, flags in (("flotilla", ["--config", config]), ("broker", node), ("manager", node)):
        refusal = run([binary(program), "serve", "--data", data, *flags])
        assert refusal.returncode == 2 and "Finalise the previous upgrade first" in refusal.stderr, refusal
    assert not data.exists()


@pytest.mark.parametrize("fixture", [QUICK, *(pytest.param(name, marks=pytest.mark.long) for name in OTHERS)])
def test_old_data_rises_without_a_lost_node_and_is_whole(stage, report, fixture):
    unpack(stage, fixture)
    READERS[fixture.split("-")[0]](stage, report, rising.without_a_node)


@needs_old_build
@pytest.mark.parametrize("fixture", [QUICK, *OTHERS])
def test_old_data_is_whole_after_a_refused_rolling_upgrade_and_a_return(stage, report, fixture):
    unpack(stage, fixture)
    READERS[fixture.split("-")[0]](stage, report, after_a_refused_rolling_upgrade)


@needs_old_build
def test_the_rise_from_level_4_keeps_compact_topics_and_a_topic_with_a_reserved_name(stage, report):
    cluster = Cluster(stage)
    for process in cluster.nodes.values():
        switch(process, held_at=4)
    cluster.wait_ready()
    until("the level is 4", lambda: feature_level(cluster) == 4, WITHIN)
    held, reserved = HeldTopics(cluster), ReservedName(cluster)

    upgrade_all_at_once(cluster)
    held.check(report)
    reserved.check_upgraded(report)
