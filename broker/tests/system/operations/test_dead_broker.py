"""Kills one of four brokers for good while a producer sends.

Its partitions must get a third copy on another broker, and no record may be lost. Earlier they kept two copies until the
next failure stopped them.
"""

import pytest

import text
import verify
from clients import PythonProducer, read_all
from cluster import NOT_YET, Cluster
from until import until

TITLE = "the partitions of a broker that died for good get a third copy elsewhere"
SECONDS = 240
TOPIC = "restored"
PARTITIONS = 4
LINES = 20_000
LINES_PER_SECOND = 1_000
RESTORE_AFTER = 3


def play(stage, report):
    cluster = Cluster(stage, brokers=(1, 2, 3, 4))
    for manager in cluster.managers.values():
        manager.argv += ["--restore-after", str(RESTORE_AFTER)]
    cluster.start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    lost = _replicas(cluster)[0][0]

    lines = text.numbered("restored", LINES)
    client = PythonProducer(cluster.bootstrap, TOPIC, lines, LINES_PER_SECOND)
    client.start()
    until("a tenth of the lines is acknowledged", lambda: len(client.acknowledged) >= LINES / 10, 60)
    cluster.brokers.pop(lost).kill()
    replicas = until(
        f"no partition is on broker {lost}",
        lambda: (now := _replicas(cluster)) and all(lost not in held for held in now) and now,
        90,
        ignoring=NOT_YET,
    )
    report.check("each partition has three brokers", all(len(held) == 3 for held in replicas), str(replicas))
    report.check("the producer is still sending", client.is_alive())
    client.finish(within=120)
    report.check(
        "each line is acknowledged", len(client.acknowledged) == LINES, f"{len(client.acknowledged)} are"
    )

    for partition, held in enumerate(replicas):
        until(
            f"partition {partition} has three equal logs, which end the move",
            lambda partition=partition, held=held: _same_logs(cluster, partition, held),
            60,
            every=0.5,
            ignoring=NOT_YET,
        )
    report.note("seen", "each partition has three equal logs again")

    # With one more broker gone, a majority of each partition needs its new copy or an old one.
    cluster.brokers.pop(replicas[0][0]).kill()
    cluster.wait_led(TOPIC, PARTITIONS)
    read = read_all(cluster.bootstrap, TOPIC, PARTITIONS)
    acknowledged = [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
    report.check_none("no record is lost", verify.problems(read, acknowledged, complete=lines, sent=lines))


def _replicas(cluster):
    """The brokers that should hold each partition."""
    page = cluster.cluster_page(next(iter(cluster.managers)))
    topic = next(topic for topic in page["topics"] if topic["name"] == TOPIC)
    return [partition["replicas"] for partition in topic["partitions"]]


def _same_logs(cluster, partition, held):
    return len({cluster.dump(broker, TOPIC, partition) for broker in held}) == 1


@pytest.mark.timeout(SECONDS)
def test_the_replicas_of_a_dead_broker_are_replaced(stage, report):
    play(stage, report)
