"""Three brokers in three racks, and consumers in the rack of a follower.

Each client reads a topic of its own, so the brokers' metrics tell who has served it. Meanwhile the follower and the
leader are killed, and the follower's replica is removed.
"""

import itertools
import shutil
import statistics
import sys
import time
from contextlib import closing

import pytest
from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition

import compacted
from client_programs import BUILT, SCRIPTS
from clients import EAGER, PythonProducer, consumer
from cluster import NOT_YET, Cluster
from compacted import WITHIN
from jars import classpath, short_lived
from report import Report
from stage import Stage, http_get
from until import until

LEADER, NEAR, OTHER = 1, 2, 3
RACK = f"rack-{NEAR}"
LINES_PER_SECOND = 50
# Without prompt commits, a follower learns of a lone record with the next heartbeat, up to 100 ms later.
PROMPT = 0.005


@pytest.mark.long
@pytest.mark.timeout(900)
def test_consumers_read_from_the_follower_in_their_rack(stage, report):
    cluster = Cluster(stage, managers=(101,), over_http=True)
    for node, process in cluster.brokers.items():
        process.argv += ["--rack", f"rack-{node}"]
    cluster.start().wait_ready()
    _compacted_and_aborted(report, cluster)
    _prompt(report, cluster)
    _under_faults(stage, report, cluster)


def _metric(cluster: Cluster, broker: int, name: str) -> int:
    _, page = http_get(f"http://127.0.0.1:{cluster.queue_port[broker]}/metrics", within=20)
    return sum(int(line.split()[-1]) for line in page.splitlines() if line.startswith(f"{name} "))


def _served(cluster: Cluster, broker: int, topic: str) -> int:
    return _metric(cluster, broker, f'flotilla_topic_fetched_records_total{{topic="{topic}"}}')


def _create(cluster: Cluster, topic: str, configs: dict[str, str]) -> None:
    compacted.create(cluster.bootstrap, topic, [LEADER, NEAR, OTHER], configs)
    cluster.wait_led(topic, 1)
    compacted.lead(cluster, LEADER, [topic])


def _read(cluster: Cluster, topic: str, rack: str) -> list[tuple[int, bytes]]:
    found: list[tuple[int, bytes]] = []
    with closing(consumer(cluster.bootstrap, {"client.rack": rack, "fetch.wait.max.ms": 50})) as reader:
        reader.assign([TopicPartition(topic, 0, 0)])
        while (message := reader.poll(WITHIN)) is not None and not message.error():
            found.append((message.offset(), message.value()))
        assert message is not None, f"{topic} is not read to its end"
        if message.error().code() != KafkaError._PARTITION_EOF:
            raise KafkaException(message.error())
    return found


def _compacted_and_aborted(report: Report, cluster: Cluster) -> None:
    _create(cluster, "table", {"cleanup.policy": "compact", **compacted.QUICK})
    written = compacted.write(cluster.bootstrap, "table", compacted.updates(500, 20, "follower"))
    compacted.wait_left(cluster, "table", left := compacted.survivors(written))
    _create(cluster, "ledger", {})
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "transactional.id": "ledger", "log_level": 0})
    producer.init_transactions(WITHIN)
    for value in (b"first", b"aborted", b"last"):
        producer.begin_transaction()
        producer.produce("ledger", value, partition=0)
        producer.flush(WITHIN)
        (producer.abort_transaction if value == b"aborted" else producer.commit_transaction)(WITHIN)
    until("the last commit shows", lambda: len(_read(cluster, "ledger", "")) == 2, WITHIN)
    cluster.wait_no_problems("before the followers are read")
    for topic, count in (("table", len(left)), ("ledger", 2)):
        whole = _read(cluster, topic, "no-such-rack")
        report.check(f"the leader serves {topic} to a rack without a broker", _served(cluster, NEAR, topic) == 0)
        before = _served(cluster, LEADER, topic)
        near = _read(cluster, topic, RACK)
        report.check(f"the follower has the leader's {count} records of {topic}", near == whole and len(near) == count)
        served = _served(cluster, NEAR, topic) > 0 and _served(cluster, LEADER, topic) == before
        report.check(f"only the follower has served {topic} to its rack", served)


def _prompt(report: Report, cluster: Cluster) -> None:
    """Measures the time from the acknowledgement of a lone record until the consumer has it from the follower."""
    _create(cluster, "lone", {})
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 0, "log_level": 0, **EAGER})
    with closing(consumer(cluster.bootstrap, {"client.rack": RACK, "enable.partition.eof": False})) as reader:
        reader.assign([TopicPartition("lone", 0, 0)])

        def delay() -> float:
            producer.produce("lone", b"x", partition=0)
            assert producer.flush(WITHIN) == 0
            acknowledged = time.monotonic()
            message = reader.poll(WITHIN)
            assert message is not None and not message.error(), message and message.error()
            return time.monotonic() - acknowledged

        def median_on_follower() -> list[float]:
            before, median = _served(cluster, NEAR, "lone"), statistics.median(delay() for _ in range(30))
            return [median] if _served(cluster, NEAR, "lone") - before == 30 else []

        for leader in (LEADER, OTHER):
            compacted.lead(cluster, leader, ["lone"])
            (median,) = until("the follower serves 30 records in a row", median_on_follower, WITHIN)
            report.figure(f"a lone record of leader {leader} reaches the follower's consumer", median, PROMPT)


class Reader:
    """A client of support/clients/README.md, with a topic and a producer of its own."""

    def __init__(self, stage: Stage, cluster: Cluster, name: str, command: list[object]) -> None:
        self.cluster, self.name = cluster, name
        _create(cluster, name, {})
        self.process = stage.process(name, [*command, cluster.bootstrap, name, RACK]).start()
        lines = (f"line-{number}" for number in itertools.count())
        self.producer = PythonProducer(cluster.bootstrap, name, lines, LINES_PER_SECOND, partition=0)
        self.producer.start()

    def records(self) -> list[tuple[int, int, str]]:
        """The offset of each record, the high watermark that the client knew then, and the value."""
        assert self.process.alive, f"{self.name} has ended: {self.process.log_since()[-1500:]}"
        lines = (line.split() for line in self.process.log_since().split("\n")[:-1] if line.startswith("record "))
        return [(int(offset), int(watermark), value) for _, offset, watermark, value in lines]

    def wait_served_by(self, broker: int) -> None:
        """Waits until the client has had 50 new records from this broker, and none from another one meanwhile."""
        others = [node for node, process in self.cluster.brokers.items() if process.alive and node != broker]

        def is_served() -> bool:
            before, wanted = [_served(self.cluster, node, self.name) for node in others], len(self.records()) + 50
            own = _served(self.cluster, broker, self.name)
            until(f"{self.name} reads on", lambda: len(self.records()) >= wanted, WITHIN, every=0.2)
            after = [_served(self.cluster, node, self.name) for node in others]
            return after == before and _served(self.cluster, broker, self.name) > own

        until(f"broker {broker} serves {self.name}", is_served, WITHIN, ignoring=NOT_YET)

    def judge(self, report: Report) -> None:
        self.producer.stop()
        self.producer.finish(WITHIN)
        sent = sorted((it.offset, it.line) for it in self.producer.acknowledged)
        until(f"{self.name} reads to the end", lambda: self.records()[-1][0] >= sent[-1][0], WITHIN, every=0.2)
        records = self.records()
        problems = compacted.difference([(offset, value) for offset, _, value in records], sent)
        report.check_none(f"{self.name} has read each of {len(sent)} records once, in order", problems)
        # librdkafka says -1 after a response without bounds, such as an error.
        low = [f"{watermark} at offset {offset}" for offset, watermark, _ in records if 0 <= watermark <= offset]
        report.check_none(f"the high watermark of {self.name} was always above its records", low)


def _programs(report: Report) -> dict[str, list[object]]:
    programs: dict[str, list[object]] = {"librdkafka": [sys.executable, SCRIPTS / "python/rack.py"]}
    if libraries := classpath("kafka"):
        programs["java"] = short_lived(libraries, SCRIPTS / "java/Rack.java")
    else:
        report.skip("Apache Kafka's client, because java or mvn is missing")
    if shutil.which("go"):
        programs["franz-go"] = [BUILT / "go/franz-go-rack"]
    else:
        report.skip("franz-go, because go is missing")
    return programs


def _under_faults(stage: Stage, report: Report, cluster: Cluster) -> None:
    readers = [Reader(stage, cluster, name, command) for name, command in _programs(report).items()]
    topics = [reader.name for reader in readers]

    def expect(broker: int, when: str) -> None:
        for reader in readers:
            reader.wait_served_by(broker)
        report.say(f"      broker {broker} serves {', '.join(topics)} {when}")

    def reassign(*replicas: int) -> None:
        moves = [{"Name": it, "Partitions": [{"PartitionIndex": 0, "Replicas": list(replicas)}]} for it in topics]
        compacted.call(cluster, LEADER, "AlterPartitionReassignments", 0, Topics=moves, TimeoutMs=30_000)

    expect(NEAR, "at first")
    counts = {
        name: [_metric(cluster, broker, f"flotilla_follower_{name}_total") > 0 for broker in (LEADER, NEAR)]
        for name in ("redirects", "fetched_bytes")
    }
    expected = {"redirects": [True, False], "fetched_bytes": [False, True]}
    report.check("the metrics show who redirects and who serves", counts == expected, str(counts))
    cluster.brokers[NEAR].kill()
    expect(LEADER, "while the follower is dead")
    cluster.brokers[NEAR].start()
    expect(NEAR, "after the follower's restart")
    cluster.brokers[LEADER].kill()
    expect(NEAR, "while the first leader is dead")
    cluster.brokers[LEADER].start()
    cluster.wait_no_problems("after the leader's restart")
    compacted.lead(cluster, LEADER, topics)
    expect(NEAR, "after the leader's return")
    reassign(LEADER, OTHER)
    expect(LEADER, "after the follower's replica is removed")
    reassign(LEADER, OTHER, NEAR)
    expect(NEAR, "from a new replica")
    for reader in readers:
        reader.judge(report)
