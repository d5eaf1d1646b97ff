"""Measures transactions beside Apache Kafka. Both take turns on this machine and this disk, each with three brokers.

Kafka has its default settings, with which it never syncs. commits/README.md describes the clients. The coordinators
are killed last, because a new process of Kafka is cold.
"""

import itertools
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import closing

import flow
from beside_kafka import spread
from jars import classpath, compiled
from paired import loads, side, warmup
from paired.side import RETRIABLE, WITHIN, Side
from stage import Stage, repository
from system.differential.connection import Connection
from until import until

SOURCES = repository() / "broker/benchmarks/commits"
RECORDS, PARTITIONS, MANY = 10, 3, 16
TRANSACTION_KEY = 1
# The first load makes Java compile most of what the others need. They get this share of its warm-up.
LATER_WARM_UP = 0.25
# Our brokers compile nothing, and need only their connections and first files.
OUR_WARM_UP_SECONDS = 2

# Maps the name of a row to a value.
Figures = dict[str, float]


class Client:
    """A program of commits/README.md."""

    def __init__(self, stage: Stage, name: str, argv: Sequence[object]) -> None:
        self.name = name
        self._process = stage.process(name.replace(" ", "-"), argv, stdin=subprocess.PIPE).start()

    def run(self, action: str, one: Side, topic: flow.Topic, seconds: float, ids: Sequence[str]) -> flow.Load:
        """The `records` of the result are commits."""
        process, position = self._process, self._process.log_size()
        process.child.stdin.write(f"{action} {one.bootstrap} {topic.name} {seconds} {' '.join(ids)}\n".encode())
        process.child.stdin.flush()

        def answer() -> re.Match[str] | None:
            if not process.alive:
                raise RuntimeError(f"{self.name} has failed with {one.name}: {process.log_since(position)[-2000:]}")
            return re.search(r"(?m)^done (.*)\n", process.log_since(position))

        commits, lasted, *times = until(f"{self.name} answers", answer, seconds + WITHIN)[1].split()
        return flow.Load(int(commits), float(lasted), list(map(float, times)))


class Transact(loads.Load):
    def __init__(self, one: Side, client: Client, producers: int, action: str = "commit") -> None:
        super().__init__(one, action, PARTITIONS, loads.batch(RECORDS))
        self.name = f"{client.name}, {producers} producer{'s' * (producers > 1)}"
        self._client, self._action = client, action
        self._ids = [f"{client.name.split()[0]}-{number}" for number in range(producers)]

    def __str__(self) -> str:
        return f"{self.side.name}, {self.name}, {self._action}"

    def figures(self, seconds: float) -> Figures:
        sample = self.sample(seconds)
        if self._action == "commit":
            return {
                f"{self.name}: commits/s": sample.rate,
                f"{self.name}: us of the servers' CPU for each commit": sample.server_us,
            }
        name = f"{self.name}, from `commit` until a `read_committed` consumer has the records"
        return {f"{name}: p50 in ms": statistics.median(sample.latencies) * 1e3}

    def _run(self, seconds: float) -> flow.Load:
        return self._client.run(self._action, self.side, self.topic, seconds, self._ids)


def measure(seconds: float, rounds: int, warm: float) -> str:
    """Returns a table of medians, with the least and the most in brackets."""
    libraries = classpath("clients/java")
    if not libraries:
        sys.exit("missing: java or mvn\nHint: apt-get install default-jre-headless maven")
    with Stage("bench-kafka") as theirs, Stage("bench") as stage, Stage("bench-clients") as clients:
        kafka, ours = side.kafka(theirs), side.flotilla("Flotilla", stage)
        classes = compiled(libraries, SOURCES / "Commits.java", clients.dir / "classes")
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
        java = Client(clients, "Java 4", ["java", "-XX:+UseSerialGC", quiet, "-cp", classes, "Commits"])
        librdkafka = Client(clients, "librdkafka", [sys.executable, SOURCES / "commits.py"])
        measured: dict[Side, dict[str, list[float]]] = {ours: {}, kafka: {}}
        notes: list[str] = []

        def record(one: Side, figures: Figures) -> None:
            for what, value in figures.items():
                measured[one].setdefault(what, []).append(value)
                print(f"<!-- {time.strftime('%X')} {one.name}, {what}: {value:,.2f} -->", flush=True)

        kinds = [(java, MANY), (java, 1), (java, 1, "deliver"), (librdkafka, MANY), (librdkafka, 1)]
        for number, kind in enumerate(kinds):
            # Kafka comes first, because its long warm-up is also that of the client.
            pair = [Transact(one, *kind) for one in (kafka, ours)]
            warmup.warm_up(pair[0], warm * (LATER_WARM_UP if number else 1), notes)
            pair[1].sample(OUR_WARM_UP_SECONDS)
            for turn in range(rounds):
                for load in pair if turn % 2 else pair[::-1]:
                    side.settle([ours, kafka])
                    record(load.side, load.figures(seconds))
        for one in (ours, kafka):
            topic = one.create_topic(PARTITIONS)
            for turn in range(rounds):
                side.settle([ours, kafka])
                record(one, _failover(one, java, topic, restart=one is ours or turn + 1 < rounds))
    lines = ["| | Flotilla | Kafka | ratio |", "|---|---|---|---|"]
    for what, values in measured[ours].items():
        ratio = statistics.median(values) / statistics.median(measured[kafka][what])
        lines.append(f"| {what} | {spread(values)} | {spread(measured[kafka][what])} | {ratio:.2f} |")
    return "\n\n".join(["\n".join(lines), *notes])


def _failover(one: Side, client: Client, topic: flow.Topic, restart: bool) -> Figures:
    """Kills the coordinator of two producers between their transactions. That broker may also lead a partition."""
    node = _coordinator(one, "default")
    eager = next(name for number in itertools.count() if _coordinator(one, name := f"eager-{number}") == node)
    ids = ["default", eager]
    client.run("commit", one, topic, 1, ids)
    (process,) = (it for it in one.stage.processes if it.name in (f"broker-{node}", f"kafka-{node}"))
    assert all(_coordinator(one, name) == node for name in ids), "the coordinator has moved"
    begin = time.monotonic()
    process.kill()
    dying = time.monotonic() - begin
    times = client.run("commit", one, topic, 0, ids).latencies
    if restart:
        process.start()
        until(f"all replicas of {one.name} are in sync", lambda: _is_in_sync(one), WITHIN, 0.5, ignoring=RETRIABLE)
    name = f"{client.name}, from SIGKILL of the coordinator until the next commit"
    backoffs = ("default backoffs", "backoffs of 20 to 100 ms")
    return {f"{name}, {backoff}: s": dying + taken for backoff, taken in zip(backoffs, times, strict=True)}


def _coordinator(one: Side, name: str) -> int:
    def found() -> int:
        with closing(Connection(int(one.bootstrap.rpartition(":")[2]))) as connection:
            connection.send("FindCoordinator", 3, {"Key": name, "KeyType": TRANSACTION_KEY})
            answer = connection.receive("FindCoordinator", 3)
        if answer["ErrorCode"]:
            raise ValueError(answer)
        return answer["NodeId"]

    return until(f"{name} has a coordinator", found, WITHIN, ignoring=RETRIABLE)


def _is_in_sync(one: Side) -> bool:
    topics = one.admin.list_topics(timeout=5).topics.values()
    return all(len(it.isrs) == side.REPLICAS for topic in topics for it in topic.partitions.values())
