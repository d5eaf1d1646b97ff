"""A cluster of an earlier version, with data, becomes this version by a rolling restart under load. Start it with
.ci/upgrade, which builds the earlier programs and names their directory in `E2E_OLD_BIN`.

On the way, each version must read the disk of the other, and get whole copies from it, with their snapshots. If the
earlier version cannot compact, its topics with that policy must be held afterwards. If it has no transactions, they
must be refused until the last node is upgraded. So must cluster configs. If it has share groups, each step also has a
day of the point `aging`, with transactions, groups of each kind and compaction. If it can use a bucket, the backup must
advance in each step, and a restore at the end must have everything.
"""

import itertools
import os
import shutil
import time
from pathlib import Path

import group_apis
import replicas
from aging import churn
from aging.lasting import Lasting
from cluster import NOT_YET, Cluster
from compacted import feature_level
from held import COMPACTION_LEVEL, HeldTopics
from raw_client import BROKER_RESOURCE, Client, Refused
from recovery.upgrade import UpgradedBackup
from reserved import TRANSACTION_LEVEL, ReservedName
from stage import binary
from steady import STREAMS, TRIMMED, SteadyLoad
from until import until

TITLE = "a rolling upgrade from an earlier version, under load"
SECONDS = 900
SHARE_GROUP_LEVEL, CLUSTER_CONFIG_LEVEL = 9, 10


def play(stage, report):
    old, new = Path(os.environ["E2E_OLD_BIN"]), Path(binary("broker")).parent
    report.require("the versions differ", (old / "broker").read_bytes() != (new / "broker").read_bytes())
    cluster = Cluster(stage)
    backup = UpgradedBackup(cluster) if UpgradedBackup.is_possible(old) else None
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
        if lasting:
            day, now_ms = next(days), int(1000 * time.time())
            churn.live_a_day(client, day, now_ms)
            lasting.live_a_day(day, now_ms)

    def check(when):
        live_a_day()
        with load.sending:
            report.check_none(f"{when}: no error, and each record is there once", load.check())
            for topic in ("__consumer_offsets", *(stream.topic for stream in STREAMS)):
                replicas.wait_equal(cluster, topic)
        if backup:
            backup.check_advances(report, when)

    def check_mixed(when):
        check(when)
        report.check(f"{when}: the feature level is still {old_level}", feature_level(cluster) == old_level)
        if old_level < CLUSTER_CONFIG_LEVEL:
            report.check(f"{when}: cluster configs are refused", not _takes_cluster_config(client))
        if reserved:
            reserved.check_refused(report, when)
        if lacks_new_groups:
            group_apis.check_hidden(report, cluster, when)

    def has_snapshots():
        return all(cluster.dump(node, TRIMMED.topic, 0).startswith("starts after") for node in cluster.brokers)

    with SteadyLoad(cluster.bootstrap) as load:
        until("the old version has dropped the beginning of a log", has_snapshots, 400, every=5, ignoring=NOT_YET)
        old_level, client, days = feature_level(cluster), Client(cluster), itertools.count()
        held = HeldTopics(cluster) if old_level < COMPACTION_LEVEL else None
        reserved = ReservedName(cluster) if old_level < TRANSACTION_LEVEL else None
        lacks_new_groups = old_level < group_apis.CONSUMER_GROUP_LEVEL
        lasting = Lasting(client) if old_level >= SHARE_GROUP_LEVEL else None
        if lasting:
            churn.prepare(client)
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
        until("the cluster takes cluster configs", lambda: _takes_cluster_config(client), 120, every=0.5)
        check("all nodes are upgraded")
        if lasting:
            lasting.check(report)
        group_apis.await_listed(cluster)
        if held:
            held.check(report)
        if reserved:
            reserved.check_upgraded(report)
            check("after the transactions")
        if backup:
            with load.sending:
                backup.check_restore(report, load)
        report.note("acknowledged", f"{load.acknowledged} records")


def _takes_cluster_config(client):
    try:
        client.configure(BROKER_RESOURCE, "", {"offsets.retention.minutes": 20_000})
    except Refused:
        return False
    return True
