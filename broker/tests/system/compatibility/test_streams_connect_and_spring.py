"""Kafka Streams, Kafka Connect and Spring Kafka, which are built on Apache Kafka's own client.

Streams counts words. It keeps the counts in a store on disk and in a topic, the changelog. The application restarts, at
first with its disk and then without it, and must go on counting. It also deletes the records of its internal topic that
it has processed.

Connect copies a file through a topic into another file. Its only worker restarts, and must go on where it has stopped.
Workers form a group with a protocol of their own, and keep their settings and positions in topics.
"""

import shutil
import signal
from collections import Counter

import pytest
from confluent_kafka import Producer, TopicPartition

from clients import consumer, read_all
from cluster import Cluster
from connect import Worker
from jars import classpath, short_lived
from java_programs import SOURCES, WITHIN
from stage import binary, run
from until import until

TITLE = "Kafka Streams, Kafka Connect and Spring Kafka"
SECONDS = 1200
PARTITIONS = 2


def play(stage, report):
    libraries, connect = classpath("clients/java"), classpath("java-tools")
    if not libraries or not connect:
        report.skip("java or mvn is missing")
        return
    cluster = Cluster(stage).start().wait_ready()
    _streams(stage, report, cluster, libraries)
    _connect(stage, report, cluster, connect)
    _spring(report, cluster, libraries)


def _streams(stage, report, cluster, libraries):
    lines, counts = "words-lines", "words-counts"
    for topic in (lines, counts):
        cluster.create_topic(topic, PARTITIONS)
    state = stage.dir / "state"
    words = [SOURCES / "WordCount.java", cluster.bootstrap, "words", state]
    program = stage.process("streams", short_lived(libraries, *words))
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    expected = Counter()

    def counts_are_right():
        """Whether the last count of each word is right. The application sends them in order."""
        read = read_all(cluster.bootstrap, counts, PARTITIONS).values()
        last = dict(line.split() for records in read for _, line in records)
        return {word: int(count) for word, count in last.items()} == expected

    def count(line):
        """Runs the application until it has counted the words of one more line."""
        expected.update(line.split())
        producer.produce(lines, line.encode())
        assert producer.flush(60) == 0
        program.start()
        until("each word has its count", counts_are_right, WITHIN, every=0.5)

    count("to be or not to be")
    report.note("seen", "Streams counts words")
    internal = "words-counts-repartition"
    until("Streams deletes what it has processed", lambda: _deleted(cluster, internal), WITHIN)
    report.note("seen", "Streams deletes the processed records of its internal topic")
    describe = [binary("broker"), "topic", "describe", "words-counts-changelog", "--bootstrap", cluster.kafka(1)]
    settings = run(describe).stdout.splitlines()[:2]
    report.check("its changelog is to be compacted", "cleanup.policy=compact" in settings, str(settings))
    _stop(program)
    count("that is the question")
    report.note("seen", "it continues after a restart")
    program.kill()
    shutil.rmtree(state)
    count("to be is to do")
    report.note("seen", "it is killed and loses its disk, and restores its counts from the changelog")
    program.kill()


def _stop(process):
    process.signal(signal.SIGTERM)
    process.child.wait(WITHIN)


def _deleted(cluster, topic):
    """How many records of a topic were deleted."""
    reader = consumer(cluster.bootstrap)
    partitions = [TopicPartition(topic, partition) for partition in range(PARTITIONS)]
    try:
        return sum(reader.get_watermark_offsets(partition, timeout=30)[0] for partition in partitions)
    finally:
        reader.close()


def _connect(stage, report, cluster, libraries):
    worker = Worker(stage, cluster, libraries)
    source, sink = worker.source, worker.sink

    def copy(lines):
        worker.append(lines)
        until("the file is copied", lambda: sink.exists() and sink.read_text() == source.read_text(), WITHIN)

    worker.process.start()
    worker.configure()
    copy(range(100))
    report.note("seen", "Connect copies a file through a topic")
    _stop(worker.process)
    worker.process.start()
    copy(range(100, 150))
    report.note("seen", "after a restart it goes on where it has stopped")
    worker.process.kill()


def _spring(report, cluster, libraries):
    done = run(short_lived(libraries, SOURCES / "Listener.java", cluster.bootstrap, "spring"), within=WITHIN)
    for law in done.stdout.splitlines():
        report.note("seen", f"Spring Kafka {law}")
    report.check("Spring Kafka comes to the end", done.returncode == 0, done.stderr[-1500:] if done.returncode else "")


@pytest.mark.long
@pytest.mark.timeout(SECONDS)
def test_streams_connect_and_spring_kafka_work(stage, report):
    play(stage, report)
