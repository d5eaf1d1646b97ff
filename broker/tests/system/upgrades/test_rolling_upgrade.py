"""A cluster of an earlier version, with data, becomes this version by a rolling restart under load. Start it with
.ci/upgrade, which builds the earlier programs and names their directory in `E2E_OLD_BIN`.

On the way, each version must read the disk of the other, and get whole copies from it, with their snapshots. Each step
has a day of the point `aging`, with transactions, groups of each kind and compaction. The backup must advance in each
step, and a restore at the end must have everything. An SQS receipt handle of the earlier version must stay valid.
"""

import itertools
import os
import shutil
import time
from pathlib import Path

import pytest

import replicas
import rising
from aging import churn
from aging.lasting import Lasting
from cluster import NOT_YET, Cluster
from compacted import feature_level
from raw_client import Client
from recovery.upgrade import UpgradedBackup
from stage import binary
from steady import STREAMS, TRIMMED, SteadyLoad
from system.sqs import clients, steps
from until import until

TITLE = "a rolling upgrade from an earlier version, under load"
SECONDS = 900


def play(stage, report):
    old, new = Path(os.environ["E2E_OLD_BIN"]), Path(binary("broker")).parent
    report.require("the versions differ", (old / "flotilla").read_bytes() != (new / "flotilla").read_bytes())
    cluster = Cluster(stage)
    backup = UpgradedBackup(cluster)
    for node in cluster.nodes:
        cluster.install(node, old)
    cluster.start().wait_ready()
    for stream in STREAMS:
        stream.create(cluster)

    def restart(nodes, version, lose_disk=False):
        for node in nodes:
            process = cluster.nodes[node]
            report.require(f"node {node} stops cleanly", process.terminate(within=30) == 0)
            cluster.install(node, version)
            if lose_disk:
                shutil.rmtree(cluster.data(node))
            process.start()
            if lose_disk:
                until("its disk is replaced", lambda: "new disk" in cluster.manager("replace", node).stdout, 60, every=0.5)
            cluster.wait_no_problems(f"after the restart of node {node}", 120)
            load.wait_progress()

    def live_a_day():
        day, now_ms = next(days), int(1000 * time.time())
        churn.live_a_day(client, day, now_ms)
        lasting.live_a_day(day, now_ms)

    def check(when):
        live_a_day()
        with load.sending:
            report.check_none(f"{when}: no error, and each record is there once", load.check())
            for topic in ("__consumer_offsets", *(stream.topic for stream in STREAMS)):
                replicas.wait_equal(cluster, topic)
        backup.check_advances(report, when)

    def check_mixed(when):
        check(when)
        report.check(f"{when}: the feature level is still {old_level}", feature_level(cluster) == old_level)

    def sqs():
        return clients.client(f"http://{cluster.queue(1)}")

    def has_snapshots():
        return all(cluster.dump(node, TRIMMED.topic, 0).startswith("starts after") for node in cluster.brokers)

    with SteadyLoad(cluster.bootstrap) as load:
        until("the old version has dropped the beginning of a log", has_snapshots, 400, every=5, ignoring=NOT_YET)
        old_level, client, days = feature_level(cluster), Client(cluster), itertools.count()
        lasting = Lasting(client)
        churn.prepare(client)
        mail = steps.create(sqs(), "mail")
        steps.send(sqs(), mail, "in flight")
        (in_flight,) = steps.receive(sqs(), mail, seconds=2 * SECONDS)
        live_a_day()
        restart([101, 1], new)
        restart([1], new, lose_disk=True)
        check_mixed("a new broker has its copies from old ones")
        restart([101, 1], old)
        check_mixed("back on the old version")
        restart([101, 102, 103, 1, 2], new)
        restart([3], old, lose_disk=True)
        check_mixed("an old broker has its copies from new ones")
        restart([3], new)
        rising.wait_newest(cluster)
        check("all nodes are upgraded")
        lasting.check(report)

        report.check("the SQS message is still hidden", clients.counts(sqs(), mail) == (0, 1, 0))
        steps.delete(sqs(), mail, in_flight)
        until("its old receipt handle has deleted it", lambda: clients.counts(sqs(), mail) == (0, 0, 0), 60)

        with load.sending:
            backup.check_restore(report, load)
        report.note("acknowledged", f"{load.acknowledged} records")


@pytest.mark.long
@pytest.mark.old_build
@pytest.mark.skipif("E2E_OLD_BIN" not in os.environ, reason="E2E_OLD_BIN is not set: run .ci/upgrade")
@pytest.mark.timeout(SECONDS)
def test_a_rolling_upgrade_works_under_load(stage, report):
    play(stage, report)
