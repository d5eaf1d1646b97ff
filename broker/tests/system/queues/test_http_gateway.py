"""Writes over HTTP and through a Kafka client, and reads each with the other, while the leading broker is killed.

The HTTP writer repeats a request until it is answered, with the same sequence. The HTTP reader loses some answers, and
repeats its request with the same ack. Each acknowledged line must come once, at its offset, and in order, both ways.
"""

import json
import random
import threading

import pytest

import text
import verify
from clients import PythonProducer, read_all_with_kcat
from cluster import Cluster
from http_client import Http
from until import until

TITLE = "the queue over HTTP, beside Kafka clients, while a leader is killed"
SECONDS = 240
TOPIC = "lines"
PARTITIONS = 3
BY_HTTP = 400
# The Kafka client sends as long as the HTTP writer does, which takes seconds.
BY_CLIENT, CLIENT_LINES_PER_SECOND = 60_000, 500
# The share of answers that the reader loses.
LOST = 0.2


class Writer(threading.Thread):
    """A producer that numbers its messages."""

    def __init__(self, cluster, lines):
        super().__init__(name="http-writer", daemon=True)
        self.http = Http(cluster)
        self.lines = lines
        self.acknowledged = []
        self.refused = []

    def run(self):
        _, registered = self.http.send("POST", "/producers")
        for sequence, line in enumerate(self.lines):
            path = f"/topics/{TOPIC}/messages?partition=0&producer={registered['producer']}&sequence={sequence}"
            status, answer = self.http.send("POST", path, line.encode())
            if status == 201:
                self.acknowledged.append((answer["partition"], answer["offset"], line))
            else:
                self.refused.append(answer)


class Reader(threading.Thread):
    """A consumer that confirms what it has read with its next request."""

    def __init__(self, cluster):
        super().__init__(name="http-reader", daemon=True)
        self.http = Http(cluster)
        self.count = 0
        # How many messages there are in all, once the test knows it.
        self.expected = None
        self.read = {partition: [] for partition in range(PARTITIONS)}
        self.lost = 0
        self.refused = None

    def run(self):
        ack, luck = "", random.Random(7)
        while self.expected is None or self.count < self.expected:
            path = f"/topics/{TOPIC}/messages?consumer=reader&max=200&wait_ms=2000&ack={ack}"
            status, answer = self.http.send("GET", path)
            if status != 200:
                self.refused = answer
                return
            if luck.random() < LOST:
                self.lost += 1
                continue
            for message in answer["messages"]:
                self.read[message["partition"]].append((message["offset"], message["value"]))
            self.count += len(answer["messages"])
            ack = answer["ack"]
        self.http.send("GET", f"/topics/{TOPIC}/messages?consumer=reader&max=1&ack={ack}")


def play(stage, report):
    cluster = Cluster(stage, over_http=True).start().wait_ready()
    http = Http(cluster)
    made, _ = http.send("POST", "/topics", json.dumps({"name": TOPIC, "partitions": PARTITIONS}))
    registered, _ = http.send("POST", "/consumers", json.dumps({"topic": TOPIC, "consumer": "reader"}))
    report.require("a topic and a consumer are created over HTTP", made == registered == 201, f"{made}, {registered}")

    by_http, by_client = text.numbered("http", BY_HTTP), text.numbered("client", BY_CLIENT)
    writer, reader = Writer(cluster, by_http), Reader(cluster)
    client = PythonProducer(
        cluster.bootstrap, TOPIC, by_client, CLIENT_LINES_PER_SECOND, config={"compression.type": "lz4"}
    )
    for thread in (writer, reader, client):
        thread.start()
    until("half of the lines over HTTP are acknowledged", lambda: len(writer.acknowledged) >= BY_HTTP / 2, 60)
    leader = cluster.leaders(TOPIC)[writer.acknowledged[0][0]]
    report.check("all are busy when the leader dies", writer.is_alive() and reader.is_alive() and client.is_alive())
    cluster.brokers[leader].kill()
    writer.join(90)
    client.stop()
    client.finish(within=60)
    acknowledged = writer.acknowledged + [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
    reader.expected = len(acknowledged)
    reader.join(60)

    report.check(
        "each line sent over HTTP was acknowledged",
        len(writer.acknowledged) == BY_HTTP,
        f"{len(writer.acknowledged)} were, {writer.http.repeated} requests were repeated, refused: {writer.refused[:2]}",
    )
    sent = {*by_http, *by_client}
    read = read_all_with_kcat(cluster.bootstrap, TOPIC)
    report.check_none(
        f"kcat reads each of {len(acknowledged)} acknowledged lines once, at its offset, in order",
        verify.problems(read, acknowledged, sent=sent),
    )
    report.check_none(
        "the HTTP reader does too, although it lost answers", verify.problems(reader.read, acknowledged, sent=sent)
    )
    report.check("the HTTP reader lost answers", reader.lost > 0, f"{reader.lost}, refused: {reader.refused}")
    _, size = http.send("GET", f"/topics/{TOPIC}/size?consumer=reader")
    report.check("nothing is left for it", size == {"size": 0}, str(size))


@pytest.mark.timeout(SECONDS)
def test_http_and_kafka_clients_share_topics_through_a_failover(stage, report):
    play(stage, report)
