"""Plays a round of the drill: a new cluster, and one fault after another."""

import os
import random
from collections.abc import Callable, Iterable

from report import Report
from system.harness.nodes import Nodes

from .faults import Fault
from .site import Site


def choose_seed() -> int:
    return int(os.environ.get("E2E_SEED", random.randrange(2**32)))


def play(report: Report, nodes: Nodes, luck: random.Random, choose: Callable[[Site], Iterable[Fault]]) -> None:
    site = Site(nodes, luck)
    with site.probe:
        site.wait_healthy()

        for fault in choose(site):
            report.say(f"{fault.__name__}, with the nodes {nodes.running()}")
            fault(site)
            site.wait_healthy()
            site.check_records()

    site.check_probe()
    report.say(f"checked {sum(len(partition.acknowledged) for partition in site.partitions)} acknowledged records")
