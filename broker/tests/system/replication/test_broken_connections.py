"""Runs idempotent producers while the connections between the brokers break again and again.

Partitions change their leaders many times a second, so batches get lost. The clients send them again with their old
sequence numbers, and each line must be there exactly once. If a broker answered such a batch with "out of order", this
test would find duplicates in about one of three runs. The tests of the partition's state machine find them every time.
"""

import random
import time

import pytest

import links
import text
import verify
from clients import PythonProducer, read_all
from cluster import Cluster
from confluent_kafka import KafkaException
from until import until

TITLE = "idempotent producers while links between brokers break"
SECONDS = 60
TOPIC = "lines"
PARTITIONS = 12
PRODUCERS = 6
LINES_PER_SECOND = 1_000  # for each producer
BREAK_FOR = 30
# Seconds from one break to the next.
PAUSES = (0.005, 0.05)


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    texts = [text.numbered(f"client-{number}", LINES_PER_SECOND * BREAK_FOR) for number in range(PRODUCERS)]
    clients = [PythonProducer(cluster.bootstrap, TOPIC, lines, LINES_PER_SECOND) for lines in texts]
    for client in clients:
        client.start()

    ports = [cluster.peer_port[broker] for broker in cluster.brokers]
    broken = 0
    end = time.monotonic() + BREAK_FOR
    while time.monotonic() < end:
        broken += links.cut(random.choice(list(cluster.brokers.values())), ports)
        time.sleep(random.uniform(*PAUSES))
    report.check("connections broke all the time", broken > BREAK_FOR, f"{broken} connections were cut")

    for client in clients:
        client.finish(within=30)
    sent = [line for lines in texts for line in lines]
    acknowledged = [(ack.partition, ack.offset, ack.line) for client in clients for ack in client.acknowledged]
    # librdkafka can conclude from a later success that a lost answer was positive, but then it does not know the offset.
    without_offset = [line for _, offset, line in acknowledged if offset is None]
    failed = [failure for client in clients for failure in client.failed]
    report.check(
        "each line was acknowledged",
        len(acknowledged) == len(sent),
        f"{len(acknowledged)} of {len(sent)} were, {len(failed)} failed: {failed[:3]}",
    )
    read = until(
        "the partitions have leaders and can be read",
        lambda: read_all(cluster.bootstrap, TOPIC, PARTITIONS),
        20,
        ignoring=(KafkaException,),
    )
    report.check_none(
        "each line is there once, at its offset, in order",
        verify.problems(
            read, [ack for ack in acknowledged if ack[1] is not None], complete=without_offset, sent=sent
        ),
    )


@pytest.mark.timeout(SECONDS)
def test_idempotent_producers_survive_broken_peer_connections(stage, report):
    play(stage, report)
