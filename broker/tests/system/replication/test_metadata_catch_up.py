"""The leading manager and a broker are away until the others have dropped the log that both need. They get a snapshot.

The log of the metadata must grow by two snapshot intervals for that, 32 MiB. The test asks for topics that the managers
refuse, because such a request is in the log with the brokers of all its partitions, and creates nothing.
"""

import time

import pytest

from cluster import NOT_YET, Cluster
from confluent_kafka.admin import AdminClient, NewTopic
from node_metrics import Metrics
from until import until

TITLE = "a manager and a broker return after the others have dropped the beginning of the metadata's log"
SECONDS = 300
# Large ids take four times the room of small ones, and the log grows as much faster.
BROKERS = (2_000_000_001, 2_000_000_002, 2_000_000_003)
REFUSED_AT_ONCE = 32
GROWN_WITHIN = 180
# A leader keeps the log for members that were there 5 seconds ago.
KEPT_FOR = 10
AGREED_WITHIN = 30
# What GET /cluster of each manager must say.
SHARED = ("cluster", "feature_level", "managers", "brokers", "topics")


def play(stage, report):
    cluster = Cluster(stage, brokers=BROKERS, over_http=True).start().wait_ready()
    cluster.create_topic("kept", 3)
    cluster.create_topic("deleted", 2)
    manager = until("a manager leads", cluster.leading_manager, 30, ignoring=NOT_YET)
    broker = BROKERS[-1]
    away = [cluster.managers[manager], cluster.brokers[broker]]
    for process in away:
        process.kill()
    left = time.monotonic()
    until("another manager leads", lambda: cluster.leading_manager(manager), 30, ignoring=NOT_YET)

    # The log will drop these changes, too, so only the snapshots have them.
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    admin.delete_topics(["deleted"], request_timeout=30)["deleted"].result(40)
    cluster.create_topic("created", 4)
    others = [node for node in cluster.managers if node != manager]

    def have_dropped_the_log():
        taken = [_snapshots(cluster.http_port[node], "taken") for node in others]
        # A node drops what precedes its second newest snapshot, a moment after it has taken the newest.
        _fill_the_log(admin)
        return min(taken) >= 2 and time.monotonic() > left + KEPT_FOR

    until("the other managers drop the log", have_dropped_the_log, GROWN_WITHIN, every=0)
    for process in away:
        process.start()
    topics = {"kept": 3, "created": 4}
    _all_know(cluster, report, topics, "a manager and a broker that were away have the same metadata as the others")
    received = [_snapshots(port, "received") for port in (cluster.http_port[manager], cluster.queue_port[broker])]
    report.check("both have got a snapshot", min(received) >= 1, str(received))

    cluster.managers[others[0]].kill()
    until("a manager leads", lambda: cluster.leading_manager(others[0]), 30, ignoring=NOT_YET)
    cluster.create_topic("voted", 1)
    report.check("with the returned manager, another one can go", bool(cluster.wait_led("voted", 1)))

    cluster.kill_all()
    cluster.start()
    _all_know(cluster, report, {**topics, "voted": 1}, "all nodes continue from their snapshots")

    # To the leader, this looks like a broken network between it and the brokers.
    manager = until("a manager leads", cluster.leading_manager, 30, ignoring=NOT_YET)
    for process in cluster.brokers.values():
        process.kill()
    other = until("another manager leads", lambda: cluster.leading_manager(manager), 60, ignoring=NOT_YET)
    report.check("a manager that reaches no broker lets another one lead", other != manager)


def _fill_the_log(admin):
    """Asks for topics whose settings need more replicas than they have."""
    settings = {"min.insync.replicas": "3"}
    topics = [NewTopic(f"refused-{number}", 10_000, 3, config=settings) for number in range(REFUSED_AT_ONCE)]
    for name, answer in admin.create_topics(topics, request_timeout=60).items():
        assert answer.exception(70), f"{name} was created, although it cannot meet its settings"


def _snapshots(port, what):
    """How many snapshots a node has `taken` or `received` since its start."""
    return Metrics([port]).sum(f"snapshots_{what}_total")


def _all_know(cluster, report, topics, law):
    """Waits until all managers say the same, and all nodes list these topics, with so many partitions."""

    def known():
        pages = [cluster.cluster_page(node) for node in cluster.managers]
        first, *others = [{field: page[field] for field in SHARED} for page in pages]
        lists = [cluster.metadata(via=cluster.kafka(node))["topics"] for node in cluster.brokers]
        found = [{topic["topic"]: len(topic["partitions"]) for topic in listed} for listed in lists]
        found.append({topic["name"]: len(topic["partitions"]) for topic in first["topics"]})
        return all(other == first for other in others) and all(each == topics for each in found)

    until(law, known, AGREED_WITHIN, ignoring=NOT_YET)
    report.note(law, f"partitions: {topics}")


@pytest.mark.timeout(SECONDS)
def test_returning_nodes_catch_up_from_a_metadata_snapshot(stage, report):
    play(stage, report)
