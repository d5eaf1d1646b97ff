"""Two fixed rounds of the drill of test_fault_drill.py, with the quick faults. `E2E_SEED` chooses the victims."""

import random

import pytest

from report import Report
from system.harness.nodes import Nodes
from system.harness.volumes import can_mount

from .drill import faults, rounds


def test_a_single_node(start_nodes, report):
    nodes = start_nodes(1, with_tls=True)
    _play(report, nodes, [faults.renew_without_host, faults.damage_only_replica])


@pytest.mark.timeout(600)
def test_a_cluster(stage, start_nodes, report):
    on_volumes = can_mount(stage.dir)
    if on_volumes:
        first = [faults.kill_broker_beside_tight_disks, faults.grow_unevenly]
    else:
        report.note("no disk fills up in this run", "mounts are not permitted, so the nodes use plain directories")
        first = [faults.kill_broker, faults.add_broker]

    nodes = start_nodes(4, on_volumes=on_volumes)
    later = [faults.damage_replica, faults.drain_broker, faults.demote_broker, faults.delete_directory]
    _play(report, nodes, first + later)


def _play(report: Report, nodes: Nodes, chosen: list[faults.Fault]) -> None:
    seed = rounds.choose_seed()
    report.say(f"E2E_SEED={seed}")
    rounds.play(report, nodes, random.Random(seed), lambda _: chosen)
