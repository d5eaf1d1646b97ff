"""A year of churn on three nodes with small disks. What they use must follow the live data, not their age.

Each day of the year lasts a few seconds, and ends with a jump of the nodes' wall clocks. `E2E_AGING_DAYS` shortens the
year. docs/internals/testing.md describes the test.
"""

import os
import time
from contextlib import ExitStack, closing

import pytest

from aging import churn
from aging.lasting import Lasting
from clock import DAY, Clock
from cluster import Cluster, ThreeNodes
from raw_client import BROKER_RESOURCE, Client, Refused
from report import Report
from stage import run
from stores import metric
from until import until

from . import census

DAY_SECONDS = 3.3
DISK_MIB = 512
# Node 1 never restarts, because that would hide a leak. The others do so once in each cycle. All that is compared are
# means over whole cycles.
CYCLE_DAYS = 26
RESTARTS = {0: 2, CYCLE_DAYS // 2: 3}
CYCLES = 2 * max(2, int(os.environ.get("E2E_AGING_DAYS", 365)) // (2 * CYCLE_DAYS))
# A broker keeps up to 64 MiB of new entries in memory. Even a short year must begin with that cache full.
WARM_UP_BYTES = 80 << 20
# The other expiries are on by default.
EXPIRIES = {"group.share.expiration.ms": 7 * DAY * 1000}


@pytest.mark.long
@pytest.mark.endurance
@pytest.mark.needs("root")
@pytest.mark.timeout(3600)
def test_resource_use_stays_flat_through_a_year_of_churn(stage, report):
    cluster, clock = ThreeNodes(stage), Clock(stage)
    with ExitStack() as mounts:
        for node, process in cluster.nodes.items():
            disk = cluster.data(node).parent
            disk.mkdir()
            run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", disk], check=True)
            mounts.callback(run, ["umount", disk])
            clock.rule(process)
        mounts.callback(stage.kill_all)
        _live(cluster.start().wait_ready(), clock, report)


def _live(cluster: Cluster, clock: Clock, report: Report) -> None:
    client, days = Client(cluster, "lasting"), []
    churn.prepare(client)
    lasting = Lasting(client)
    _switch_expiries_on(client, report)
    lasting.add_bulk(0, clock.now_ms(), WARM_UP_BYTES)
    first = cluster.nodes[1].pid
    for day in range(CYCLES * CYCLE_DAYS):
        evening = time.monotonic() + DAY_SECONDS
        if day and day % CYCLE_DAYS in RESTARTS:
            _restart(cluster, RESTARTS[day % CYCLE_DAYS], is_killed=day // CYCLE_DAYS % 2 == 0)
        with closing(Client(cluster, f"client-{day}")) as passing:
            churn.live_a_day(passing, day, clock.now_ms())
        lasting.live_a_day(day, clock.now_ms())
        # Sessions and the nodes' own rounds need real time.
        time.sleep(max(0, evening - time.monotonic()))
        days.append(census.take(cluster, client))
        clock.move(DAY)
        until("the cluster time follows", lambda: not any(metric(cluster, "flotilla_clock_skew_seconds")), 60)
        if len(days) % CYCLE_DAYS == 0:
            figures = (f"{name[8:]} {value:.0f}" for name, value in days[-1].items() if name.startswith("node 1"))
            report.say(f"day {len(days)}, node 1: {'; '.join(figures)}")

    ends = [len(days) * quarter // 4 for quarter in (1, 2, 3, 4)]
    census.compare(report, [days[end - CYCLE_DAYS : end] for end in ends])
    lasting.check(report)
    report.check("node 1 has run all the time", cluster.nodes[1].alive and cluster.nodes[1].pid == first)
    cluster.wait_no_problems("after the year")


def _switch_expiries_on(client: Client, report: Report) -> None:
    try:
        client.configure(BROKER_RESOURCE, "", EXPIRIES)
        refusal = ""
    except Refused as error:
        refusal = str(error)
    report.check("share groups can be made to expire", not refusal, refusal)


def _restart(cluster: Cluster, node: int, is_killed: bool) -> None:
    process = cluster.nodes[node]
    if is_killed:
        process.kill()
    else:
        assert process.terminate(60) == 0, f"node {node} does not stop cleanly"
    process.start()
    cluster.wait_no_problems(f"after the restart of node {node}", 120)
