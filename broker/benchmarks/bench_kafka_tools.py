"""Runs Apache Kafka's own performance tools against Flotilla, Kafka, and Kafka with a sync before each response."""

import re
import shlex
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass

from confluent_kafka import TopicPartition
from confluent_kafka.admin import OffsetSpec

import flow
import jars
from at_scale.clusters import Options
from at_scale.comparison import Comparison, Figures
from paired import loads, side, warmup
from stage import Stage, run
from until import until

WITHIN = 600
SYNC_CONFIG = "flush.messages=1"
SYNCING = f"Kafka, {SYNC_CONFIG}"
# Otherwise each consumer would wait for three seconds, and Kafka's idle CPU in that time would count.
KAFKA_SETTINGS = "group.initial.rebalance.delay.ms=0\n"
PAGE_BYTES = 4096
LINE_WIDTH = 110
P999 = "p99.9 in ms"
COMPILING = "% of the servers' CPU for Java's compilers"

# The class that each script of Kafka's distribution starts.
CLASSES = {
    "kafka-topics.sh": "TopicCommand",
    "kafka-producer-perf-test.sh": "ProducerPerformance",
    "kafka-consumer-perf-test.sh": "ConsumerPerformance",
    "kafka-e2e-latency.sh": "EndToEndLatency",
}
THROUGHPUT_JVM = "-XX:+UseG1GC"
# The client's optimising compiler would occupy a core for the whole run, and delay the servers.
LATENCY_JVM = "-XX:TieredStopAtLevel=1"


@dataclass(frozen=True)
class Command:
    script: str
    arguments: str
    java_flags: str = ""

    def __str__(self) -> str:
        variable = f"KAFKA_JVM_PERFORMANCE_OPTS={shlex.quote(self.java_flags)} " if self.java_flags else ""
        lines = [f'{variable}{self.script} --bootstrap-server "$BROKERS"']
        for option in re.split(r" (?=--)", self.arguments):
            if len(lines[-1]) + len(option) > LINE_WIDTH:
                lines.append("   ")
            lines[-1] += f" {option}"
        return " \\\n".join(lines)

    def run(self, bootstrap: str) -> str:
        flags = (self.java_flags or LATENCY_JVM).split()
        java = ["java", "-Xmx512M", *flags, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", _classpath()]
        tool = [f"org.apache.kafka.tools.{CLASSES[self.script]}", "--bootstrap-server", bootstrap]
        return run([*java, *tool, *self.arguments.split()], WITHIN, check=True).stdout


class Topic:
    def __init__(self, one: side.Side, name: str, partitions: int) -> None:
        self.side = one
        self.name = f"{name}-synced" if one.name == SYNCING else name
        self._partitions = partitions
        self._created: flow.Topic | None = None

        arguments = f"--create --topic {self.name} --partitions {partitions} --replication-factor {side.REPLICAS}"
        configs = "--config min.insync.replicas=2" + (f" --config {SYNC_CONFIG}" if one.name == SYNCING else "")
        self.creation = Command("kafka-topics.sh", f"{arguments} {configs}")

    def create_if_missing(self) -> None:
        if not self._created:
            self.creation.run(self.side.bootstrap)
            self._created = self.side.topic(self.name, self._partitions)

    def delete_if_present(self) -> None:
        if self._created:
            self.side.delete_topic(self._created, self.records() * loads.RECORD_BYTES)
            self._created = None

    def records(self) -> int:
        def ends() -> list[int]:
            wanted = {TopicPartition(self.name, number): OffsetSpec.latest() for number in range(self._partitions)}
            return [end.result(side.WITHIN).offset for end in self.side.admin.list_offsets(wanted).values()]

        return sum(until(f"{self.name} reports its end offsets", ends, side.WITHIN, ignoring=side.RETRIABLE))


class ToolLoad(ABC):
    """One tool against one column of the table."""

    title: str
    is_producing = True

    def __init__(self, topic: Topic, records: int) -> None:
        self.side = topic.side
        self.topic = topic
        self.records = records

    @abstractmethod
    def command(self) -> Command: ...

    @abstractmethod
    def _parse(self, output: str) -> Figures: ...

    def prepare(self) -> None:
        self.topic.create_if_missing()

    def figures(self) -> Figures:
        expected = self.topic.records() + (self.records if self.is_producing else 0)
        cpu_before = self.side.cpu_seconds()
        compiler_before = self.side.compiler_seconds()

        output = self.command().run(self.side.bootstrap)

        cpu = self.side.cpu_seconds() - cpu_before
        compiler = self.side.compiler_seconds() - compiler_before

        # The producer's exit status is 0 even if the brokers have refused records.
        if (stored := self.topic.records()) != expected:
            raise RuntimeError(f"the topic {self.topic.name} contains {stored} records instead of {expected}")

        costs = {loads.CPU: (cpu - compiler) * 1e6 / self.records, COMPILING: 100 * compiler / cpu}
        return self._parse(output) | costs


class EndToEnd(ToolLoad):
    title = "end to end"

    def command(self) -> Command:
        sizes = f"--num-records {self.records} --record-size {loads.RECORD_BYTES}"
        return Command("kafka-e2e-latency.sh", f"--topic {self.topic.name} {sizes} --producer-acks all", LATENCY_JVM)

    def figures(self) -> Figures:
        before = self.side.written_bytes()
        figures = super().figures()
        written = (self.side.written_bytes() - before) / self.records / side.REPLICAS
        print(f"<!-- {self.side.name}: a replica wrote {written:,.0f} bytes for each record -->", flush=True)

        # A replica that syncs each record writes a whole page each time. Otherwise several records share a page.
        if self.side.name == SYNCING and written < PAGE_BYTES:
            raise RuntimeError(f"Kafka did not sync each record, although the topic has {SYNC_CONFIG}")
        return figures

    def _parse(self, output: str) -> Figures:
        found = _numbers(r"Avg latency: (\S+) ms\nPercentiles: 50th = (\d+), 99th = (\d+), 99.9th = (\d+)", output)
        return dict(zip(("mean in ms", loads.P50, loads.P99, P999), found, strict=True))


class Produce(ToolLoad):
    def _command(self, rate: int, properties: str, java_flags: str) -> Command:
        counts = f"--num-records {self.records} --warmup-records {self.records // 3}"
        load = f"--record-size {loads.RECORD_BYTES} --throughput {rate} --command-property {properties}"
        return Command("kafka-producer-perf-test.sh", f"--topic {self.topic.name} {counts} {load}", java_flags)

    def _parse(self, output: str) -> Figures:
        (sent,) = _numbers(r"(?m)^(\d+) records sent, .* 99.9th", output)
        if sent < self.records:
            raise RuntimeError(f"only {sent:.0f} of {self.records} records were acknowledged")

        summary = r"steady state records sent, (\S+) records/sec.* (\d+) ms 50th.* (\d+) ms 99th, (\d+) ms 99.9th"
        return dict(zip((loads.RATE, loads.P50, loads.P99, P999), _numbers(summary, output), strict=True))


class FixedRate(Produce):
    RATE = 5000
    title = f"produce {RATE:,} records/s"

    def command(self) -> Command:
        return self._command(self.RATE, "acks=all", LATENCY_JVM)


class FullRate(Produce):
    title = "produce at full rate"

    def command(self) -> Command:
        return self._command(-1, "acks=all batch.size=262144", THROUGHPUT_JVM)

    def prepare(self) -> None:
        self.topic.delete_if_present()
        super().prepare()

    def _parse(self, output: str) -> Figures:
        # At full rate, the latency is mostly time in the client's queue.
        return {loads.RATE: super()._parse(output)[loads.RATE]}


class Consume(ToolLoad):
    title = "consume"
    is_producing = False

    def command(self) -> Command:
        # The tool draws the name of its group at random. Without commits, a repeated name also reads from the start.
        load = f"--num-records {self.records} --timeout 60000 --command-property enable.auto.commit=false"
        return Command("kafka-consumer-perf-test.sh", f"--topic {self.topic.name} {load}", THROUGHPUT_JVM)

    def _parse(self, output: str) -> Figures:
        header, *_, values = output.splitlines()
        summary = dict(zip(header.split(", "), values.split(", "), strict=True))
        if (read := int(summary["data.consumed.in.nMsg"])) < self.records:
            raise RuntimeError(f"the consumer read only {read} of {self.records} records")

        # This rate excludes the time to join the group.
        return {loads.RATE: float(summary["fetch.nMsg.sec"])}


def measure(options: Options) -> bool:
    """Prints the table and the commands. Returns whether all rounds have succeeded."""
    _classpath()
    comparison = Comparison(options.rounds)

    with Stage("bench-kafka") as their_stage, Stage("bench") as our_stage:
        kafka = side.kafka(their_stage, KAFKA_SETTINGS)
        columns = [side.flotilla("Flotilla", our_stage), kafka, side.Side(SYNCING, their_stage, kafka.bootstrap)]
        by_column = [_loads(one, options) for one in columns]

        for each in zip(*by_column, strict=True):
            begin = time.monotonic()
            _warm_up(each, options.warm, comparison.notes)
            comparison.take_turns(each[0].title, each, lambda load: load.figures())
            print(f"<!-- {each[0].title} took {time.monotonic() - begin:.0f} s -->", flush=True)

    for one in columns:
        rate = comparison.median(f"{FixedRate.title}: {loads.RATE}", one.name)
        if rate and abs(rate / FixedRate.RATE - 1) > 0.05:
            comparison.notes.append(f"{one.name} did not keep the fixed rate, so its latencies are not comparable.")

    commands = dict.fromkeys(command for load in by_column[0] for command in (load.topic.creation, load.command()))
    print(f"\n{comparison}\n\nThe CPU for each record excludes Java's compilers.\n\n```sh", *commands, "```", sep="\n")
    print(f"\nFor the last column, add `--config {SYNC_CONFIG}` to `kafka-topics.sh`.")
    return not comparison.has_failed


def _loads(one: side.Side, options: Options) -> list[ToolLoad]:
    """The loads with the most requests come first, because they also warm Kafka up for the later loads."""
    full = FullRate(Topic(one, "full", 6), options.scaled(300_000, least=100))
    return [
        EndToEnd(Topic(one, "latency", 1), options.scaled(2000, least=100)),
        FixedRate(Topic(one, "fixed", 6), options.scaled(30_000, least=100)),
        full,
        Consume(full.topic, full.records),
    ]


def _warm_up(each: Sequence[ToolLoad], max_seconds: float, notes: list[str]) -> None:
    """Runs each column once, and then Kafka until its compilers are nearly idle. The Kafka columns share JVMs."""

    def compiling(load: ToolLoad) -> float:
        load.prepare()
        return load.figures()[COMPILING] / 100

    ours, kafka, syncing = each
    compiling(ours)

    end = time.monotonic() + max_seconds
    compiling(syncing)
    while (share := compiling(kafka)) >= warmup.COMPILER_SHARE:
        if time.monotonic() >= end:
            notes.append(f"The warm-up hit its cap of {max_seconds:g} s: {kafka.title}; compiling took {share:.0%}.")
            return


def _classpath() -> str:
    return jars.classpath("group_clients") or sys.exit("--kafka-tools needs the programs java and mvn")


def _numbers(pattern: str, output: str) -> list[float]:
    found = re.search(pattern, output)
    if not found:
        raise RuntimeError(f"the tool printed no summary: {output[-500:]}")
    return [float(number) for number in found.groups()]
