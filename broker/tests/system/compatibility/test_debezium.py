"""Debezium streams a table of PostgreSQL exactly once, while each broker is killed.

The files and commands of docs/schemas.md set everything up. The leader of the table's topic is killed
first. The kills of the other nodes also reach the coordinators, and the leaders of Connect's own topics.
"""

import pytest
from confluent_kafka import KafkaException

import committed
from cluster import Cluster, ThreeNodes
from committed import WITHIN, Follower
from compacted import difference
from jars import classpath
from report import Report
from stage import Process
from until import until

from .debezium import postgres
from .debezium.changes import Change, Writer, decoded
from .debezium.guide import Guide, database_settings

TOPIC = "shop.public.customers"
# The snapshot, and the changes that the page makes.
OF_THE_PAGE = [
    Change("r", 1, None, "Ann"),
    Change("r", 2, None, "Bob"),
    Change("c", 3, None, "Cleo"),
    Change("u", 1, "Ann", "Anna"),
    Change("d", 2, "Bob"),
    Change("tombstone", 2),
]
# So many new records show that the stream continues.
PROGRESS = 100


@pytest.mark.long
@pytest.mark.needs("java", "mvn", "curl", "jq", "apt-get")
@pytest.mark.timeout(1200)
def test_debezium_captures_each_change_once(stage, report):
    # `classpath` also fills Maven's cache, so the page's own `mvn` downloads nothing.
    classpath("debezium")
    packages = postgres.install()

    cluster = ThreeNodes(stage).start().wait_ready()
    with postgres.Postgres(stage, packages, database_settings()) as database:
        guide = Guide(stage, report, cluster, database)
        guide.set_up()

        with Follower(cluster.bootstrap, TOPIC) as follower:
            with Writer(database) as writer:
                _kill_each(report, cluster, guide.worker, writer, follower)
            expected = OF_THE_PAGE + writer.changes
            _wait_for(follower, expected[-1])

            # Without the connector, no repeated record can arrive after the comparison.
            guide.tear_down()
            _compare(report, cluster, follower, expected)

        slots = database.execute("shop", "SELECT slot_name FROM pg_replication_slots")
        report.check("the page leaves no replication slot", not slots, slots)


def _kill_each(report: Report, cluster: Cluster, worker: Process, writer: Writer, follower: Follower) -> None:
    def wait_progress() -> None:
        wanted = len(writer.changes) + PROGRESS
        until("PostgreSQL commits more changes", lambda: len(writer.changes) > wanted, WITHIN)
        _wait_for(follower, writer.changes[wanted])

    wait_progress()
    spared = set(cluster.brokers)
    while spared:
        leader = cluster.wait_led(TOPIC, 1)[0]
        victim = leader if leader in spared else min(spared)
        spared.remove(victim)

        _pause_in_transaction(cluster, worker)
        cluster.brokers[victim].kill()
        worker.resume()
        wait_progress()
        report.note(f"changes arrive after node {victim} is killed", f"node {leader} led the topic")

        cluster.brokers[victim].start()
        cluster.wait_no_problems(f"after the restart of node {victim}", WITHIN)
    wait_progress()


def _pause_in_transaction(cluster: Cluster, worker: Process) -> None:
    """A transaction lasts only milliseconds, so a kill at a random moment would usually fall between two."""

    def is_caught() -> bool:
        worker.pause()
        is_open = False
        try:
            # The second request rules out a commit that was already on its way.
            is_open = all(committed.unstable(cluster.bootstrap, TOPIC) for _ in range(2))
        finally:
            if not is_open:
                worker.resume()
        return is_open

    until("the worker is paused within a transaction", is_caught, WITHIN, every=0.02, ignoring=KafkaException)


def _wait_for(follower: Follower, change: Change) -> None:
    """Waits for a certain record and not for a count, so that the comparison reports lost and repeated records."""
    searched = 0

    def has_arrived() -> bool:
        nonlocal searched
        records = follower.records[0][searched : follower.count()]
        searched += len(records)
        return any(decoded(key, value) == change for _, key, value in records)

    until(f"the consumer receives {change}", has_arrived, WITHIN, every=0.1)


def _compare(report: Report, cluster: Cluster, follower: Follower, expected: list[Change]) -> None:
    committed.wait_stable(cluster.bootstrap)
    stored = committed.read(cluster.bootstrap, TOPIC)[0]
    found = [decoded(key, value) for _, key, value in stored]
    report.check_none(f"each of {len(expected)} changes is in the topic once, in order", difference(found, expected))

    until("the consumer reaches the end", lambda: follower.records[0][-1][0] >= stored[-1][0], WITHIN)
    report.check_none("a consumer received the same records during the kills", difference(follower.records[0], stored))
