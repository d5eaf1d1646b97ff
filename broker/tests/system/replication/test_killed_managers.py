"""Kills the leading manager again and again while topics are created, and then all managers, while a producer sends.

A topic whose creation was acknowledged must exist. Records need no manager.
"""

import itertools
import threading

import pytest

import text
import verify
from clients import PythonProducer, read_all
from cluster import NOT_YET, Cluster
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from until import until

TITLE = "the leading manager killed while topics are created, and then all managers"
SECONDS = 180
TOPIC = "unmanaged"
PARTITIONS = 3
LINES = 200_000
LINES_PER_SECOND = 1_000
KILLS = 3
TOPICS_BETWEEN_KILLS = 5
LINES_WITHOUT_MANAGERS = 5_000


class Creator(threading.Thread):
    """Creates one topic after the other."""

    def __init__(self, bootstrap):
        super().__init__(daemon=True)
        self.admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
        self.created = []
        self.enough = threading.Event()

    def run(self):
        for number in itertools.count():
            if self.enough.is_set():
                return
            name = f"topic-{number}"
            try:
                self.admin.create_topics([NewTopic(name, 1, 3)], request_timeout=30)[name].result(40)
                self.created.append(name)
            except KafkaException:
                pass  # The outcome is unknown, or no manager led for too long.


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    lines = text.numbered("unmanaged", LINES)
    client = PythonProducer(cluster.bootstrap, TOPIC, lines, LINES_PER_SECOND)
    client.start()

    creator = Creator(cluster.bootstrap)
    creator.start()
    for _ in range(KILLS):
        enough = len(creator.created) + TOPICS_BETWEEN_KILLS
        until("more topics are created", lambda enough=enough: len(creator.created) >= enough, 60)
        leader = until("a manager leads", cluster.leading_manager, 30, ignoring=NOT_YET)
        cluster.managers[leader].kill()
        until("another manager leads", lambda old=leader: cluster.leading_manager(old), 60, ignoring=NOT_YET)
        cluster.managers[leader].start()
    creator.enough.set()
    creator.join(60)
    there = until("Metadata answers", lambda: {topic["topic"] for topic in cluster.metadata()["topics"]}, 30)
    missing = [name for name in creator.created if name not in there]
    report.check_none(f"each of {len(creator.created)} acknowledged topics exists", missing)

    for manager in cluster.managers.values():
        manager.kill()
    enough = len(client.acknowledged) + LINES_WITHOUT_MANAGERS
    until("the producer goes on without managers", lambda: len(client.acknowledged) >= enough, 60)
    client.stop()
    client.finish(within=60)
    report.check("the producer saw no error", client.failed == [], str(client.failed[:3]))
    sent = [ack.line for ack in client.acknowledged]
    acknowledged = [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
    read = read_all(cluster.bootstrap, TOPIC, PARTITIONS)
    report.check_none("consumers read without managers", verify.problems(read, acknowledged, complete=sent, sent=lines))

    for manager in cluster.managers.values():
        manager.start()
    until("a manager leads again", cluster.leading_manager, 30, ignoring=NOT_YET)
    cluster.create_topic("managed", 1)
    report.check("topics can be created again", bool(cluster.wait_led("managed", 1)))


@pytest.mark.timeout(SECONDS)
def test_metadata_survives_killed_managers(stage, report):
    play(stage, report)
