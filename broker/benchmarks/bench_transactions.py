"""Measures how many transactions Java's producer commits on three brokers. commits/Commits.java has the client."""

import re
import subprocess
import sys
from dataclasses import dataclass

import flow
from beside_kafka import spread
from jars import classpath, compiled
from paired import loads, side, turns
from paired.side import WITHIN, Side
from stage import Stage, repository
from until import until

SOURCE = repository() / "broker/benchmarks/commits/Commits.java"
RECORDS, PARTITIONS = 10, 3
# The seconds of the warm-up for each number of producers. Java compiles most of the client under the first load.
WARM_UP_SECONDS = {16: 15, 1: 3}


@dataclass(frozen=True)
class Commits:
    count: int
    seconds: float
    p99_ms: float


class Client:
    def __init__(self, stage: Stage) -> None:
        libraries = classpath("clients/java")
        if not libraries:
            sys.exit("missing: java or mvn\nHint: apt-get install default-jre-headless maven")

        classes = compiled(libraries, SOURCE, stage.dir / "classes")
        argv = ["java", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", classes, "Commits"]
        self._process = stage.process("commits", argv, stdin=subprocess.PIPE).start()

    def run(self, bootstrap: str, topic: str, seconds: float, producers: int) -> Commits:
        process, position = self._process, self._process.log_size()
        process.child.stdin.write(f"{bootstrap} {topic} {seconds} {producers}\n".encode())
        process.child.stdin.flush()

        def answer() -> re.Match[str] | None:
            if not process.alive:
                raise RuntimeError(f"the client has failed: {process.log_since(position)[-2000:]}")
            return re.search(r"(?m)^done (.*)\n", process.log_since(position))

        count, lasted, p99 = until("the client answers", answer, seconds + WITHIN)[1].split()
        return Commits(int(count), float(lasted), 1000 * float(p99))


class Transact(loads.Load):
    def __init__(self, one: Side, client: Client, producers: int) -> None:
        super().__init__(one, "commit", PARTITIONS, loads.batch(RECORDS))
        self._client = client
        self._producers = producers

    def _run(self, seconds: float) -> flow.Load:
        commits = self._client.run(self.side.bootstrap, self.topic.name, seconds, self._producers)
        return flow.Load(commits.count, commits.seconds, [])


def measure(seconds: float, rounds: int) -> str:
    """Returns a table of medians, with the least and the most in brackets."""
    lines = ["| producers | commits/s | us of the servers' CPU for each commit |", "|---|---|---|"]
    with Stage("bench") as stage, Stage("bench-clients") as clients:
        client = Client(clients)
        ours = side.flotilla("Flotilla", stage)

        for producers, warm_up_seconds in WARM_UP_SECONDS.items():
            load = Transact(ours, client, producers)
            load.sample(warm_up_seconds)

            (samples,) = turns.take([load], seconds, rounds)
            rates = spread([sample.rate for sample in samples])
            costs = spread([sample.server_us for sample in samples])
            lines.append(f"| {producers} | {rates} | {costs} |")
    return "\n".join(lines)
