"""The broker that leads a partition loses its cable to the other nodes, but not the one to its clients.

The others elect a new leader within a second. But a client may ask the old broker for the leader. That broker used to
name itself, so its producers stopped until the cable was back.
"""

import time

import pytest

import island
import text
import verify
from clients import PythonProducer, read_all
from cluster import Cluster
from until import until

TITLE = "a leader that is cut off from the other nodes, not from its clients"
SECONDS = 60
TOPIC = "lines"
BROKER = 1
LINES = 30_000
LINES_PER_SECOND = 2_000
GOES_ON_PROMISED = 2.0


def play(stage, report):
    why = island.lacking()
    if why is not None:
        report.skip(why)
        return
    with island.Island(BROKER) as cut:
        cluster = Cluster(stage, island=cut).start().wait_ready()
        topic = _led_by(cluster, BROKER)
        lines = text.numbered("client", LINES)
        producer = PythonProducer(cluster.bootstrap, topic, lines, LINES_PER_SECOND)
        producer.start()
        until("a tenth of the lines is acknowledged", lambda: len(producer.acknowledged) > LINES / 10, 20)

        cut.unplug()
        unplugged = time.monotonic()
        first = until(
            "a line sent after the cut is acknowledged", lambda: producer.first_after(unplugged), 30
        )
        report.figure(
            "from the cut to the next acknowledged line", first.at - unplugged, GOES_ON_PROMISED
        )
        cut.plug()
        producer.finish(within=30)
        acknowledged = [(ack.partition, ack.offset, ack.line) for ack in producer.acknowledged]
        report.check(
            "each line is acknowledged", len(acknowledged) == LINES, f"{len(acknowledged)} of {LINES}"
        )
        read = read_all(cluster.bootstrap, topic, 1)
        report.check_none("each line is there once, in order", verify.problems(read, acknowledged, sent=lines))


def _led_by(cluster, broker):
    """Creates topics of one partition until this broker leads one, and returns that one."""
    for number in range(1, 20):
        topic = f"{TOPIC}-{number}"
        cluster.create_topic(topic, 1)
        if cluster.wait_led(topic, 1)[0] == broker:
            return topic
    raise AssertionError(f"broker {broker} does not lead any of 19 topics")


@pytest.mark.timeout(SECONDS)
def test_a_leader_that_is_cut_off_from_its_peers_is_replaced(stage, report):
    play(stage, report)
