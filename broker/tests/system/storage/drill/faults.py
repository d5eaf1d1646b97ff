"""The faults of the drill. Each fault waits for Flotilla's reaction, and then applies the operator's remedy."""

import shutil
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import combinations
from pathlib import Path

from stage import CommandFailed
from system.harness.commands import WITHIN
from system.harness.nodes import TLS_HOST
from system.harness.slow_disk import restart_on_switchable_disk
from system.harness.status import advises_recovery, broker_of, find_problem, is_emptied
from system.harness.volumes import MIB
from until import until

from ..damage import flip_bit, journal, locate, reported_offsets, segments, stop_with_empty_journal
from ..records import Partition, Unavailable
from .site import Site

# All four large partitions fit on one volume, but no such partition fits on a tight volume.
LARGEST_MIB = 20
TIGHT_PERCENT = 91
DISK_FAILED = 74
# Even a node that never checks its directory exits at last, when it cannot create a file.
MOST_NODES = 5
EXIT_WITHIN = 20
# Brokers report a median of several samples, so new traffic takes this long to count.
SKEW_SECONDS = 130

Fault = Callable[[Site], None]


def possible(site: Site) -> list[Fault]:
    nodes = site.nodes
    count = len(nodes.brokers)
    is_replicated = site.replicas > 1
    conditions = {
        kill_broker: is_replicated,
        kill_broker_beside_tight_disks: is_replicated and count == 4 and nodes.on_volumes,
        kill_majority: count > 1,
        add_broker: count < MOST_NODES,
        drain_broker: count > site.replicas,
        demote_broker: is_replicated,
        slow_down_disk: is_replicated and shutil.which("cc"),
        skew_traffic: is_replicated,
        grow_unevenly: nodes.on_volumes,
        damage_replica: is_replicated,
        damage_only_replica: count == 1,
        delete_directory: is_replicated,
        renew_without_host: nodes.certs,
        renew_without_key: nodes.certs,
    }
    return [fault for fault, holds in conditions.items() if holds]


def kill_broker(site: Site) -> None:
    node = site.any_node()
    _kill_until_lost(site, node)
    site.nodes[node].start()


def kill_broker_beside_tight_disks(site: Site) -> None:
    """The replicas fit on no remaining broker, so the operator adds a broker."""
    nodes = site.nodes
    for partition in site.large:
        partition.grow_to(LARGEST_MIB * MIB)
    site.wait_healthy()

    node = site.any_node()
    for volume in nodes.volumes.values():
        volume.fill_to(TIGHT_PERCENT)
    _kill_until_lost(site, node)

    nodes.add()
    site.wait_status("the new broker takes the replicas", lambda status: is_emptied(status, node))
    site.wait_served()

    for volume in nodes.volumes.values():
        volume.remove_filler()
    nodes[node].start()


def kill_majority(site: Site) -> None:
    """The outage lasts until the probe has compared it with the status."""
    holders = site.holders(site.luck.choice(site.partitions))
    # The last nodes run no managers, so the status often remains available.
    victims = holders[len(holders) // 2 :]
    judged = site.probe.outages.judged

    with site.outage_of(site.partitions):
        for node in victims:
            site.nodes.brokers[node].kill()
        site.wait("the probe judges the outage", lambda: site.probe.outages.judged > judged)
        site.nodes.start(*victims)


def add_broker(site: Site) -> None:
    site.nodes.add()


def drain_broker(site: Site) -> None:
    node = site.any_node()
    drain = site.nodes.spawn(f"drain-{node}", "cluster", "drain", node)
    site.wait(f"broker {node} is drained", lambda: not drain.alive)
    assert drain.child.returncode == 0, drain.log_since()

    site.wait_served()
    site.nodes.run("cluster", "drain", node, "--undo")


def demote_broker(site: Site) -> None:
    """The broker is down for longer than the managers would otherwise wait."""
    nodes = site.nodes
    node = site.any_node()
    nodes.run("cluster", "demote", node)
    held = broker_of(nodes.status(), node)["partitions"]
    nodes.brokers[node].kill()

    def is_overdue(status: dict) -> bool:
        return (broker_of(status, node)["away_seconds"] or 0) > nodes.restore_after + 2

    site.wait_status(f"broker {node} would be lost", is_overdue)
    assert broker_of(nodes.status(), node)["partitions"] >= held

    nodes[node].start()
    nodes.run("cluster", "demote", node, "--undo")


def slow_down_disk(site: Site) -> None:
    node = site.luck.choice(site.holders(site.luck.choice(site.partitions)))
    slow = restart_on_switchable_disk(site.nodes[node])
    site.wait_healthy()

    def is_demoted(status: dict) -> bool:
        return broker_of(status, node)["demoted"] == "slow-disk" and broker_of(status, node)["leads"] == 0

    slow.touch()
    site.wait_status(f"broker {node} is demoted", is_demoted)
    site.wait_served()

    slow.unlink()
    site.nodes[node].wrapper = ()
    site.nodes[node].restart()


def skew_traffic(site: Site) -> None:
    """Consumers keep reading two partitions of one leader, until the managers separate their leaders."""

    def preferred_leaders() -> dict[Partition, int]:
        topics = {topic: site.nodes.json("topic", "describe", topic)["partitions"] for topic in ("large", "small")}
        return {it: topics[it.topic][it.number]["replicas"][0] for it in site.partitions}

    site.holders(site.partitions[0])
    leaders = preferred_leaders()
    busy = next(pair for pair in combinations(site.partitions, 2) if leaders[pair[0]] == leaders[pair[1]])
    for partition in busy:
        partition.grow_to(2 * MIB)

    # Not every pair can be separated, and a partition keeps a new leader for five minutes.
    end = time.monotonic() + SKEW_SECONDS
    while time.monotonic() < end and preferred_leaders() == leaders:
        site.check_probe()
        assert [partition.missing() for partition in busy] == [[], []]


def grow_unevenly(site: Site) -> None:
    """One partition grows, and other files nearly fill the disk of one of its brokers."""
    partition = site.luck.choice(site.large)
    partition.grow_to(site.luck.randint(4, LARGEST_MIB) * MIB)
    node = site.luck.choice(site.holders(partition))
    volume = site.nodes.volumes[node]
    volume.fill_to(site.luck.randint(86, TIGHT_PERCENT))

    def has_reacted(status: dict) -> bool:
        is_reported = any("disk" in notice and f"broker {node}" in notice for notice in status["notices"])
        return is_reported or volume.percent() <= 80

    site.wait_status(f"broker {node} is relieved, or a notice mentions its disk", has_reacted)
    site.wait_healthy()
    volume.remove_filler()


def damage_replica(site: Site) -> None:
    partition = site.luck.choice(site.partitions)
    offset = _write_victim(site, partition)
    value = partition.acknowledged[offset]
    node = site.luck.choice(site.holders(partition))
    data = site.nodes[node].data
    site.nodes[node].stop()

    copies = [file for file in segments(data) + journal(data) if value in file.read_bytes()]
    assert copies, f"broker {node} does not store offset {offset} of {partition.name}"
    for file in copies:
        flip_bit(*locate([file], value))
    site.nodes[node].start()


def damage_only_replica(site: Site) -> None:
    nodes = site.nodes
    partition = site.luck.choice(site.partitions)
    offset = _write_victim(site, partition)

    def is_reported(status: dict) -> bool:
        with suppress(Unavailable):
            partition.try_fetch(offset)
        return advises_recovery(status)

    with site.outage_of([partition]):
        stop_with_empty_journal(nodes[1])
        flip_bit(*locate(segments(nodes[1].data), partition.acknowledged[offset]))
        nodes[1].start()
        site.wait_status("the status reports the damage and its remedy", is_reported)

        nodes[1].stop()
        output = nodes.run("log", "recover", nodes[1].data, "--yes").stdout
        assert reported_offsets(output, partition.name) == [offset], f"offset {offset} is damaged, but: {output}"
        site.reported_lost[partition.name].add(offset)
        nodes[1].start()


def delete_directory(site: Site) -> None:
    nodes = site.nodes
    node = site.any_node()
    process = nodes.brokers[node]
    process.expect_exit(DISK_FAILED)

    # The node may create a file during the first deletion.
    shutil.rmtree(nodes[node].data, ignore_errors=True)
    until(f"node {node} exits without its directory", lambda: not process.alive, EXIT_WITHIN)
    shutil.rmtree(nodes[node].data, ignore_errors=True)
    site.wait_served()

    process.start()
    for member in (100 + node, node) if node in nodes.with_manager else (node,):
        what = f"the disk of node {member} is replaced"
        until(what, partial(nodes.run, "cluster", "replace", member), WITHIN, every=1, ignoring=CommandFailed)
    nodes[node].wait_ready()


def renew_without_host(site: Site) -> None:
    _renew_badly(site, "localhost", "node-*")


def renew_without_key(site: Site) -> None:
    _renew_badly(site, TLS_HOST, "node-*.pem")


def _kill_until_lost(site: Site, node: int) -> None:
    nodes = site.nodes
    nodes.brokers[node].kill()

    def has_reacted(status: dict) -> bool:
        if len(nodes.brokers) == site.replicas:
            return (broker_of(status, node)["away_seconds"] or 0) > nodes.restore_after
        return is_emptied(status, node) or bool(find_problem(status, "bytes are missing") and not status["moving"])

    site.wait_status(f"the managers replace the replicas of broker {node}, or cannot", has_reacted)
    site.wait_served()


def _write_victim(site: Site, partition: Partition) -> int:
    """Writes a record that the probe's records then follow on every replica."""
    offset = partition.write(site.luck.randbytes(16).hex().encode())
    site.wait_healthy()
    return offset


def _renew_badly(site: Site, host: str, pattern: str) -> None:
    node = site.any_node()
    _renew(site, node, host, pattern)
    site.wait_status("the status reports the certificate", lambda status: find_problem(status, "certificate"))
    site.wait_served()

    _renew(site, node, TLS_HOST, "node-*")


def _renew(site: Site, node: int, host: str, pattern: str) -> None:
    """Issues new certificates for a node, and installs the files that match the pattern."""
    certs = site.nodes.certs
    with tempfile.TemporaryDirectory(dir=site.nodes.stage.dir) as folder:
        shutil.copy(certs / "ca.pem", folder)
        site.nodes.run("certs", "node", node, 100 + node, "--host", host, "--dir", folder, f"--ca-key={certs}-ca.key")

        for file in Path(folder).glob(pattern):
            file.replace(certs / file.name)
