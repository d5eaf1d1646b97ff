"""Measures `flotilla link` beside MirrorMaker 2. Each copies from Apache Kafka into three brokers on this machine.

The topics of the source have one replica, to leave the disk to the copy. No figure includes the start of a program,
except those of `link verify` and of the cutover.
"""

import itertools
import os
import re
import statistics
import threading
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager, suppress

from confluent_kafka import OFFSET_BEGINNING, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from beside_kafka import spread
from clients import consumer
from cluster import NOT_YET, Cluster
from jars import classpath
from kafka_nodes import KafkaNodes
from linked import Link, flotilla, write
from stage import Process, Stage, binary, run
from until import until

PARTS = ("lag", "copy")
WITHIN = 900
RECORDS, RECORD_BYTES = 5_000_000, 1_000
RATE, LAG_SECONDS = 10_000, 15
STAMPED = "message.timestamp.type=LogAppendTime"
# With its default batches of 16 KiB and one task, it is much slower.
MIRROR = """\
clusters=kafka,{name}
kafka.bootstrap.servers={source}
{name}.bootstrap.servers={target}
kafka->{name}.enabled=true
topics={topic}
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
replication.factor=3
tasks.max=4
emit.heartbeats.enabled=false
emit.checkpoints.enabled=false
{name}.producer.batch.size={batch}
{name}.producer.linger.ms=20
kafka.consumer.max.poll.records=5000
"""

# Maps the name of a row to a value.
Figures = dict[str, float]


class Site:
    def __init__(self, stage: Stage) -> None:
        self.stage, self.source = stage, KafkaNodes(stage).bootstrap
        self.here = Cluster(stage).start().wait_ready().bootstrap
        self.admin = AdminClient({"bootstrap.servers": self.here, "log_level": 0})
        self.runs = itertools.count()

    def create(self, topic: str, partitions: int) -> None:
        words = ("topic", "create", topic, "--partitions", partitions, "--replicas", 1, "--config", STAMPED)
        until("Kafka takes a topic", lambda: flotilla(self.source, *words) or True, WITHIN, every=1, ignoring=NOT_YET)
        until("it is listed", lambda: f"\n{topic} " in flotilla(self.source, "topic", "list"), WITHIN, ignoring=NOT_YET)

    def link(self, topic: str, _: int) -> Process:
        return Link(self.stage, self.source, self.here, "--topics", topic).start(f"link-{next(self.runs)}")

    def mirror(self, topic: str, partitions: int) -> Process:
        """Each run has its own name for the target, and so its own offsets."""
        name, batch = f"copy{next(self.runs)}", 524_288 if partitions < 100 else 16_384
        settings = self.stage.dir / f"{name}.properties"
        settings.write_text(MIRROR.format(name=name, source=self.source, target=self.here, topic=topic, batch=batch))
        java = ["java", "-Xmx1G", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classpath("mirror")]
        main = ["org.apache.kafka.connect.mirror.MirrorMaker", settings, "--clusters", name]
        process: Process = self.stage.process(name, [*java, *main]).start()
        return process

    def copied(self, topic: str, partitions: int) -> int:
        ends = {TopicPartition(topic, number): OffsetSpec.latest() for number in range(partitions)}
        return sum(end.result().offset for end in self.admin.list_offsets(ends, request_timeout=5).values())

    @contextmanager
    def copying(self, start: "Start", topic: str, partitions: int) -> Iterator[Process]:
        """Waits for the first copied record. At the end it deletes the copy."""
        process = start(topic, partitions)
        until(
            "the topic exists",
            lambda: topic in self.admin.list_topics(timeout=5).topics,
            WITHIN,
            ignoring=KafkaException,
        )
        until("the copy begins", lambda: self.copied(topic, partitions), WITHIN, every=0.1, ignoring=KafkaException)
        yield process
        process.kill()
        flotilla(self.here, "topic", "delete", topic, "--yes")


Start = Callable[[str, int], Process]


def measure(rounds: int, scale: float, parts: Collection[str], with_mirror: bool) -> str:
    """Returns a table of medians, with the minimum and the maximum in brackets."""
    runs = {"lag": lags(rounds, with_mirror), "copy": first_copies(rounds, int(RECORDS * scale), with_mirror)}

    measured: dict[str, dict[str, list[float]]] = {"link": {}, "MirrorMaker 2": {}}
    for name, figures in itertools.chain.from_iterable(runs[part] for part in PARTS if part in parts):
        for what, value in figures.items():
            print(f"<!-- {time.strftime('%X')} {name}, {what}: {value:,.2f} -->", flush=True)
            measured[name].setdefault(what, []).append(value)

    rows = ["| | link | MirrorMaker 2 | ratio |", "|---|---|---|---|"]
    for what, values in measured["link"].items():
        theirs = measured["MirrorMaker 2"].get(what)
        beside = f"{spread(theirs)} | {statistics.median(values) / statistics.median(theirs):.2f}" if theirs else "|"
        rows.append(f"| {what} | {spread(values)} | {beside} |")
    return "\n".join(rows)


def _turns(site: Site, rounds: int, with_mirror: bool) -> list[tuple[str, Start]]:
    copiers: list[tuple[str, Start]] = [("link", site.link)]
    if with_mirror:
        copiers.append(("MirrorMaker 2", site.mirror))

    return [turn for number in range(rounds) for turn in copiers[:: -1 if number % 2 else 1]]


def lags(rounds: int, with_mirror: bool) -> Iterator[tuple[str, Figures]]:
    """These come first, because the disk stays busy for a while after the large copies."""
    with Stage("bench") as stage:
        site = Site(stage)
        for name, start in _turns(site, rounds, with_mirror):
            for partitions in (100, 1_000) if name == "link" else (1_000,):
                yield name, _following(site, start, partitions)


def first_copies(rounds: int, records: int, with_mirror: bool) -> Iterator[tuple[str, Figures]]:
    with Stage("bench") as stage:
        site = Site(stage)
        site.create("large", 16)
        fill = f'yes {"x" * RECORD_BYTES} | head -n {records} | "$0" produce large --bootstrap {site.source}'
        run(["sh", "-c", fill, binary("flotilla")], within=WITHIN, check=True)
        for name, start in _turns(site, rounds, with_mirror):
            os.sync()
            yield name, _first_copy(site, start, records)


def _first_copy(site: Site, start: Start, records: int) -> Figures:
    with site.copying(start, "large", 16) as process:
        left, begun, cpu = records - site.copied("large", 16), time.monotonic(), process.cpu_seconds()
        until("the copy ends", lambda: site.copied("large", 16) >= records, WITHIN, every=0.2, ignoring=KafkaException)
        megabytes = left * RECORD_BYTES / 1e6
        figures = {
            "first copy, MB/s": megabytes / (time.monotonic() - begun),
            "its CPU, seconds per GB": (process.cpu_seconds() - cpu) / megabytes * 1e3,
            "its memory, MB": process.status("VmHWM") * 1024 / 1e6,
        }

        if start == site.link:
            figures["first copy, seconds"] = records * RECORD_BYTES / 1e6 / figures["first copy, MB/s"]
            figures |= _verify(site, records)
        return figures


def _verify(site: Site, records: int) -> Figures:
    """Compares the first copy with its source, while the link is idle."""
    argv = Link(site.stage, site.source, site.here, "--topics", "large").argv("verify", "--json")
    os.sync()

    begun = time.monotonic()
    process = site.stage.process(f"verify-{next(site.runs)}", argv).start()
    peak_bytes = _wait_peak_bytes(process)
    seconds = time.monotonic() - begun

    printed = process.log_since()
    assert process.child.returncode == 0 and re.search(rf'"records": ?{records}\b', printed), printed
    return {
        "`link verify`, seconds": seconds,
        "`link verify`, MB/s": records * RECORD_BYTES / 1e6 / seconds,
        "`link verify`: memory, MB": peak_bytes / 1e6,
    }


def _wait_peak_bytes(process: Process) -> int:
    """Waits until the process ends. The peak that `wait4` reports would include Python's memory before `exec`."""
    peak_kib = 0

    def has_ended() -> bool:
        nonlocal peak_kib
        with suppress(KeyError, OSError):
            peak_kib = process.status("VmHWM")
        return not process.alive

    until(f"{process.name} ends", has_ended, WITHIN, every=0.02)
    return 1024 * peak_kib


def _following(site: Site, start: Start, partitions: int) -> Figures:
    """The lag is the time from Kafka's append until a consumer gets the record from the copy."""
    topic, enough = f"wide-{next(site.runs)}", threading.Event()
    site.create(topic, partitions)
    # librdkafka sends a request for each partition, and Kafka must keep up with them.
    producer = Producer(
        {"bootstrap.servers": site.source, "linger.ms": partitions, "queue.buffering.max.messages": 0, "log_level": 0}
    )
    for number in range(partitions):
        producer.produce(topic, b"first", partition=number)
    producer.flush(WITHIN)

    def produce() -> None:
        begun, sent = time.monotonic(), 0
        while not enough.wait(0.01):
            due = int((time.monotonic() - begun) * RATE)
            for number in range(sent, due):
                producer.produce(topic, b"x" * 100, partition=number % partitions)
            sent = due
            producer.poll(0)
        producer.flush(WITHIN)

    with (
        site.copying(start, topic, partitions) as process,
        closing(consumer(site.here, {"fetch.wait.max.ms": 100, "fetch.queue.backoff.ms": 10})) as it,
    ):
        until(
            "all partitions are copied",
            lambda: site.copied(topic, partitions) >= partitions,
            WITHIN,
            ignoring=KafkaException,
        )
        it.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in range(partitions)])
        thread, lags = threading.Thread(target=produce, daemon=True), list[float]()
        thread.start()
        # The first third warms up.
        while len(lags) < 1.5 * RATE * LAG_SECONDS:
            assert thread.is_alive() and process.alive
            messages, now = it.consume(10_000, 0.02), time.time() * 1e3
            lags += [now - message.timestamp()[1] for message in messages if not message.error()]
        stopped = time.monotonic()
        enough.set()
        thread.join()
        figures = {
            f"{partitions:,} partitions: lag, p99, ms": statistics.quantiles(lags[len(lags) // 3 :], n=100)[98],
            f"{partitions:,} partitions: memory, MB": process.status("VmHWM") * 1024 / 1e6,
        }
        if start == site.link:
            flotilla(site.here, "link", "promote", "--from", site.source, "--topics", topic)
            assert not write(site.here, topic, 1)
            figures[f"{partitions:,} partitions: cutover, seconds"] = time.monotonic() - stopped
    flotilla(site.source, "topic", "delete", topic, "--yes")
    return figures
