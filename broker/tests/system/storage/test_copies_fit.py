"""No copy that the managers begin fills a disk, and the operator learns why a copy waits."""

import time
from collections.abc import Callable, Sequence
from contextlib import closing

import pytest

import compacted
from raw_client import BROKER_RESOURCE, Client
from system.harness.commands import WITHIN
from system.harness.nodes import Nodes
from system.harness.status import broker_of, is_emptied, problem_kinds
from system.harness.volumes import MIB, SIZE
from until import until

from .records import ErrorResponse, Partition, create_topic

# 7.8 % of a volume.
PARTITION_BYTES = 20 * MIB
# At this usage, a leader rejects records.
FULL_PERCENT = 97.5
# The managers plan once a second.
PLANNING_SECONDS = 10


@pytest.mark.needs("root")
def test_a_replacement_that_does_not_fit_waits_for_a_new_broker(start_nodes):
    nodes = start_nodes(4, on_volumes=True)
    partitions = _large_topic(nodes, 4, 3)
    placement = nodes.replicas("large")
    for volume in nodes.volumes.values():
        volume.fill_to(79)

    nodes.brokers[4].kill()
    nodes.wait_problem("bytes are missing")
    assert {"broker-down", "no-space-for-copy"} <= problem_kinds(nodes.status())
    _assert_stays(lambda: nodes.replicas("large"), placement)
    assert max(volume.percent() for volume in nodes.volumes.values()) < 80
    for partition in partitions:
        partition.write(b"while the replacement waits")

    nodes.add()
    nodes.wait_status("the new broker takes the replicas", lambda status: is_emptied(status, 4))
    assert "no-space-for-copy" not in problem_kinds(nodes.status())
    for partition in partitions:
        assert partition.missing() == []


@pytest.mark.needs("root")
def test_a_nearly_full_broker_is_relieved_and_nothing_moves_back(start_nodes):
    nodes = start_nodes(2, on_volumes=True)
    partitions = _large_topic(nodes, 4, 1)
    nodes.volumes[2].fill_to(84)

    until("broker 2 is relieved", lambda: nodes.volumes[2].percent() <= 80, WITHIN)
    nodes.wait_healthy()
    placement = nodes.replicas("large")
    assert placement.count({2}) == 1, "one move is enough"

    _assert_stays(lambda: nodes.replicas("large"), placement)
    for partition in partitions:
        assert partition.missing() == []


@pytest.mark.needs("root")
def test_a_nearly_full_broker_is_reported_and_gets_no_new_topic(start_nodes):
    nodes = start_nodes(2, on_volumes=True)
    assert not _has_disk_notice(nodes.status())
    nodes.volumes[2].fill_to(90)
    _wait_reported(nodes, 2)
    nodes.wait_status("a notice mentions the disk", _has_disk_notice)

    create_topic(nodes, "new", 4, 1)
    assert nodes.replicas("new") == 4 * [{1}]


@pytest.mark.needs("root")
@pytest.mark.parametrize("cause", ["dead broker", "drain"])
def test_a_copy_whose_target_fills_up_is_given_up(start_nodes, cause):
    nodes = start_nodes(4, on_volumes=True)
    # A leading manager on a full disk may hand over to a manager with free space.
    target, *others = _managers_with_leader_last(nodes)
    volume = nodes.volumes[target]
    witness = _pinned(nodes, "witness", [target])
    large = _pinned(nodes, "large", [*others, 4])
    large.grow_to(PARTITION_BYTES)
    _throttle(nodes, "large", MIB // 2)
    nodes.wait_healthy()

    term = _managers_term(nodes)
    before = volume.used()
    if cause == "drain":
        nodes.spawn("drain", "cluster", "drain", 4)
    else:
        nodes.brokers[4].kill()
    until("a part of the replica is copied", lambda: volume.used() > before + 6 * MIB, WITHIN)
    volume.fill_to(FULL_PERCENT)

    until("the partial replica is deleted", lambda: volume.percent() < FULL_PERCENT - 2, WITHIN)
    witness.write(b"on the target")
    large.write(b"on the former brokers")
    nodes.wait_problem("bytes are missing")
    _assert_stays(lambda: nodes.replicas("large"), [{*others, 4}])
    assert large.missing() == []
    assert _managers_term(nodes) == term


@pytest.mark.needs("root")
def test_managers_on_full_disks_keep_their_leader(start_nodes):
    nodes = start_nodes(3, on_volumes=True)
    witnesses = {node: _pinned(nodes, f"on-{node}", [node]) for node in _managers_with_leader_last(nodes)}
    term = _managers_term(nodes)
    for node, witness in witnesses.items():
        nodes.volumes[node].fill_to(FULL_PERCENT)
        until(f"broker {node} rejects records", lambda witness=witness: _rejects(witness), WITHIN, every=0.5)

    # A leader on a full disk looks for a successor once a minute.
    _assert_stays(lambda: _managers_term(nodes), term, seconds=70)
    assert "disk-full" in problem_kinds(nodes.status())

    for node, witness in witnesses.items():
        nodes.volumes[node].remove_filler()
        witness.write(b"with free space")


@pytest.mark.needs("root")
def test_a_drain_that_does_not_fit_prints_its_reason_and_resumes(start_nodes):
    nodes = start_nodes(2, on_volumes=True)
    _pinned(nodes, "large", [2]).grow_to(PARTITION_BYTES)
    nodes.volumes[1].fill_to(79)
    _wait_reported(nodes, 1, 2)

    drain = nodes.spawn("drain", "cluster", "drain", 2)
    until("the drain prints its reason", lambda: "bytes are missing" in drain.log_since(), WITHIN)
    assert nodes.replicas("large") == [{2}]

    nodes.volumes[1].remove_filler()
    assert drain.child.wait(WITHIN) == 0


def test_a_drain_that_waits_for_a_rack_prints_its_reason(start_nodes):
    nodes = start_nodes(5, racks=["a", "b", "c", "c", "a"], restore_after=600)
    _pinned(nodes, "orders", [1, 2, 3])
    nodes.brokers[4].kill()
    nodes.wait_status("broker 4 is down", lambda status: broker_of(status, 4)["state"] == "away")

    drain = nodes.spawn("drain", "cluster", "drain", 3)
    until("the drain prints its reason", lambda: "waits for broker 4" in drain.log_since(), WITHIN)


@pytest.mark.needs("root")
def test_more_replicas_get_a_warning_only_if_they_do_not_fit(start_nodes):
    nodes = start_nodes(2, on_volumes=True)
    _pinned(nodes, "small", [1])
    _pinned(nodes, "large", [1]).grow_to(2 * PARTITION_BYTES)
    nodes.volumes[2].fill_to(79)
    _wait_reported(nodes, 1, 2)

    assert "does not fit" not in nodes.run("topic", "alter", "small", "--replicas", 2).stderr
    assert "does not fit" in nodes.run("topic", "alter", "large", "--replicas", 2).stderr


def _large_topic(nodes: Nodes, count: int, replicas: int) -> list[Partition]:
    partitions = create_topic(nodes, "large", count, replicas)
    for partition in partitions:
        partition.grow_to(PARTITION_BYTES)

    nodes.wait_healthy()
    _wait_reported(nodes, *nodes.brokers)
    return partitions


def _pinned(nodes: Nodes, topic: str, brokers: Sequence[int]) -> Partition:
    compacted.create(nodes.bootstrap, topic, brokers, {})
    partition = Partition(nodes, topic)
    partition.write(b"first")
    return partition


def _throttle(nodes: Nodes, topic: str, bytes_per_second: int) -> None:
    nodes.run("topic", "alter", topic, "--config", "leader.replication.throttled.replicas=*")
    with closing(Client(nodes)) as client:
        client.configure(BROKER_RESOURCE, "", {"leader.replication.throttled.rate": bytes_per_second})


def _rejects(partition: Partition) -> bool:
    try:
        partition.try_write(b"on a full disk")
    except ErrorResponse:
        return True
    return False


def _wait_reported(nodes: Nodes, *brokers: int) -> None:
    def is_current(status: dict, node: int) -> bool:
        disk = broker_of(status, node)["disk"]
        free = SIZE - nodes.volumes[node].used()
        return bool(disk) and disk["total_bytes"] == SIZE and abs(disk["free_bytes"] - free) < 2 * MIB

    nodes.wait_status("the status shows the disk use", lambda status: all(is_current(status, it) for it in brokers))


def _has_disk_notice(status: dict) -> bool:
    return any("disk" in notice and "broker 2" in notice for notice in status["notices"])


def _managers_with_leader_last(nodes: Nodes) -> list[int]:
    leader = nodes.status()["leader"]
    return sorted(nodes.with_manager, key=lambda node: 100 + node == leader)


def _managers_term(nodes: Nodes) -> int:
    return max(nodes[node].get("/cluster", "manager-http")["term"] for node in nodes.with_manager)


def _assert_stays(observe: Callable[[], object], expected: object, seconds: int = PLANNING_SECONDS) -> None:
    end = time.monotonic() + seconds

    def has_stayed() -> bool:
        assert observe() == expected
        return time.monotonic() > end

    until(f"{expected} stays for {seconds} s", has_stayed, seconds + WITHIN, every=1)
