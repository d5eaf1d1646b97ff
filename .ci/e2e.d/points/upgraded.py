"""A cluster of an earlier version, with data, becomes this version by a rolling restart under load. Start it with
.ci/upgrade, which builds the earlier programs and names their directory in `E2E_OLD_BIN`.

On the way, each version must read the disk of the other, and get whole copies from it, with their snapshots. If the
earlier version cannot compact, its topics with that policy must be held afterwards. If it has no transactions, they
must be refused until the last node is upgraded.
"""

import os
import shutil
from pathlib import Path

import group_apis
import replicas
from cluster import Cluster
from compacted import feature_level
from held import COMPACTION_LEVEL, HeldTopics
from reserved import TRANSACTION_LEVEL, ReservedName
from stage import binary
from steady import STREAMS, TRIMMED, SteadyLoad
from until import until

TITLE = "a rolling upgrade from an earlier version, under load"
SECONDS = 900


def play(stage, report):
    old, new = Path(os.environ["E2E_OLD_BIN"]), Path(binary("broker")).parent
    report.require("the versions differ", (old / "broker").read_bytes() != (new / "broker").read_bytes())
    cluster = Cluster(stage)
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

    def check(when):
        with load.sending:
            report.check_none(f"{when}: no error, and each record is there once", load.check())
            for topic in ("__consumer_offsets", *(stream.topic for stream in STREAMS)):
                replicas.wait_equal(cluster, topic)

    def check_mixed(when):
        check(when)
        if reserved:
            reserved.check_refused(report, when)
        if lacks_new_groups:
            group_apis.check_hidden(report, cluster, when)

    def has_snapshots():
        return all(cluster.dump(node, TRIMMED.topic, 0).startswith("starts after") for node in cluster.brokers)

    with SteadyLoad(cluster.bootstrap) as load:
        until("the old version has dropped the beginning of a log", has_snapshots, 400, every=5)
        held = HeldTopics(cluster) if feature_level(cluster) < COMPACTION_LEVEL else None
        reserved = ReservedName(cluster) if feature_level(cluster) < TRANSACTION_LEVEL else None
        lacks_new_groups = feature_level(cluster) < group_apis.CONSUMER_GROUP_LEVEL
        restart([101, 1], new)
        restart([1], new, lose_disk=True)
        check_mixed("a new broker has its copies from old ones")
        restart([101, 1], old)
        check_mixed("back on the old version")
        restart([101, 102, 103, 1, 2], new)
        restart([3], old, lose_disk=True)
        check_mixed("an old broker has its copies from new ones")
        restart([3], new)
        check("all nodes are upgraded")
        group_apis.await_listed(cluster)
        if held:
            held.check(report)
        if reserved:
            reserved.check_upgraded(report)
            check("after the transactions")
        report.note("acknowledged", f"{load.acknowledged} records")
