"""Small clusters meet random faults. No record is lost without a report, and no outage is silent or self-inflicted.

New rounds begin for `E2E_DRILL_SECONDS`. Each round prints its seed, and `E2E_SEED=N` begins with that round.
"""

import itertools
import os
import random
import time
from collections.abc import Iterator

import pytest

from stage import Stage
from system.harness.nodes import Nodes

from .drill import faults, rounds
from .drill.site import Site

LASTS = float(os.environ.get("E2E_DRILL_SECONDS", "120"))
FAULTS_PER_ROUND = 5


@pytest.mark.long
@pytest.mark.needs("root")
@pytest.mark.timeout(900 + LASTS)
def test_a_small_fault_stays_small(report):
    end = time.monotonic() + LASTS

    for seed in itertools.count(rounds.choose_seed()):
        report.say(f"E2E_SEED={seed}")
        luck = random.Random(seed)
        # Five successive rounds cover all sizes.
        count = 1 + seed % faults.MOST_NODES
        with_tls = luck.random() < 0.5

        with Stage("fault-drill") as stage, Nodes(stage, count, on_volumes=True, with_tls=with_tls) as nodes:
            rounds.play(report, nodes, luck, _draw)
        if time.monotonic() > end:
            break


def _draw(site: Site) -> Iterator[faults.Fault]:
    for _ in range(FAULTS_PER_ROUND):
        possible = faults.possible(site)
        # Only a cluster of four nodes allows this fault, which a run would otherwise often miss.
        weights = [4 if fault is faults.kill_broker_beside_tight_disks else 1 for fault in possible]
        yield from site.luck.choices(possible, weights)
