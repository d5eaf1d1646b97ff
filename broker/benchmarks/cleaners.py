"""The two sides of the benchmark of compaction: their topics, and what their cleaners report about themselves."""

import itertools
import re
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

import compacted
import flow
from cluster import NOT_YET, Cluster
from kafka_nodes import NODES
from paired import side
from points.monitored import Metrics
from stage import Stage
from until import until

WITHIN = 900
# The cleaner looks as often as ours, and not every 15 s. Its figures are only in its log.
KAFKA_SETTINGS = """\
log.cleaner.backoff.ms=1000
"""
KAFKA_LOGGING = """\
appender.out.type=Console
appender.out.name=out
appender.out.layout.type=PatternLayout
appender.out.layout.pattern=%d{UNIX_MILLIS} %m%n
rootLogger=ERROR, out
logger.cleaner.name=org.apache.kafka.storage.internals.log.LogCleaner$CleanerThread
logger.cleaner.level=INFO
"""


@dataclass(frozen=True)
class Pass:
    """A pass of one broker's cleaner. `end` is in seconds since 1970."""

    broker: int
    end: float
    seconds: float


@dataclass
class Log:
    """A topic with one partition, which `replicas[0]` leads."""

    topic: flow.Topic
    replicas: Sequence[int]
    directories: list[Path]
    records: int = 0
    bytes: int = 0

    def disk_bytes(self) -> int:
        """The size of the largest replica."""
        return max(map(_disk_bytes, self.directories))


class Cleaner(ABC):
    def __init__(self, cluster: side.Side) -> None:
        self.side, self.name = cluster, cluster.name
        self._numbers = itertools.count()

    def create(self, replicas: Sequence[int], configs: dict[str, str]) -> Log:
        name, before = f"keyed-{next(self._numbers)}", self._directories()
        compacted.create(self.side.bootstrap, name, replicas, configs)
        until(f"{name} has its directories", lambda: len(self._directories() - before) == len(replicas), WITHIN)
        return Log(self.side.topic(name, 1), replicas, list(self._directories() - before))

    def alter(self, log: Log, configs: dict[str, str]) -> None:
        entries = [ConfigEntry(*config, incremental_operation=AlterConfigOpType.SET) for config in configs.items()]
        resource = ConfigResource("topic", log.topic.name, incremental_configs=entries)
        self.side.admin.incremental_alter_configs([resource])[resource].result(WITHIN)

    def delete(self, log: Log) -> None:
        self.side.delete_topic(log.topic, 0)
        until(f"{log.topic.name} leaves the disk", lambda: self._directories().isdisjoint(log.directories), WITHIN)

    @abstractmethod
    def passes(self, log: Log) -> set[Pass]:
        """Finished passes of the brokers that have the log. It may return only the latest ones."""

    @abstractmethod
    def is_clean(self, log: Log) -> bool:
        """Whether passes have covered all records but the last, which makes Kafka begin a new segment."""

    @abstractmethod
    def _directories(self) -> set[Path]:
        """The directory of each replica on each broker."""


class Flotilla(Cleaner):
    def __init__(self, stage: Stage) -> None:
        self.cluster = Cluster(stage, over_http=True).start().wait_ready()
        self._commands = {node: process.argv for node, process in self.cluster.brokers.items()}
        super().__init__(side.Side("Flotilla", stage, self.cluster.bootstrap))

    def restart(self, flags: Sequence[str], log: Log | None = None) -> None:
        """Restarts the brokers with these further flags, and waits until the log has its leader again."""
        for node, process in self.cluster.brokers.items():
            process.terminate(WITHIN)
            process.argv = [*self._commands[node], *flags]
            process.start()
        self.cluster.wait_ready().wait_no_problems("after the restart", WITHIN)
        if log and len(log.replicas) > 1:
            compacted.lead(self.cluster, log.replicas[0], [log.topic.name])

    def state(self, log: Log) -> dict:
        def described() -> dict:
            return compacted.states(self.cluster, log.topic.name)[0]

        return until(f"{log.topic.name} is described", described, WITHIN, ignoring=NOT_YET)

    def passes(self, log: Log) -> set[Pass]:
        page = Metrics([self.cluster.queue_port[log.replicas[0]]])
        end, duration = (page.sum(f"cleaner_last_pass_{what}_milliseconds") for what in ("end", "duration"))
        return {Pass(log.replicas[0], end / 1000, duration / 1000)} if end else set()

    def is_clean(self, log: Log) -> bool:
        state = self.state(log)
        return state["passes"] > 0 and not state["is-running"] and state["dirty-bytes"] < 1024

    def _directories(self) -> set[Path]:
        return {path for node in self.cluster.brokers for path in self.cluster.data(node).glob("groups/*.[0-9]*")}


class Kafka(Cleaner):
    _REPORT = re.compile(
        r"^(\d+) \S+\s+Log cleaner thread \d+ cleaned log (\S+)-0 \(dirty section = \[\d+, (\d+)\]\)\s+"
        r"([\d,.]+) MB of log processed in [\d,.]+ seconds \(([\d,.]+) MB/sec\)",
        re.MULTILINE,
    )

    def __init__(self, stage: Stage) -> None:
        logging = stage.dir / "log4j2.properties"
        logging.write_text(KAFKA_LOGGING)
        flags = [f"-Dlog4j2.configurationFile={logging}", "-Duser.language=en"]
        super().__init__(side.kafka(stage, KAFKA_SETTINGS, flags))

    def passes(self, log: Log) -> set[Pass]:
        return {found for node in log.replicas for found, _ in self._reports(node, log)}

    def is_clean(self, log: Log) -> bool:
        return all(any(end >= log.records - 1 for _, end in self._reports(node, log)) for node in log.replicas)

    def _reports(self, node: int, log: Log) -> list[tuple[Pass, int]]:
        """Each pass with the offset up to which it has cleaned. The rate has more digits than the seconds."""
        text = self.side.stage.processes[NODES.index(node)].log_since()
        return [
            (Pass(node, int(at) / 1000, _number(size) / _number(rate) if _number(size) else 0), int(end))
            for at, topic, end, size, rate in self._REPORT.findall(text)
            if topic == log.topic.name
        ]

    def _directories(self) -> set[Path]:
        return set(self.side.stage.dir.glob("kafka-*/keyed-*-0"))


class Watch:
    """Collects the passes over a log from now on."""

    def __init__(self, cleaner: Cleaner, log: Log) -> None:
        self._cleaner, self._log, self._begin = cleaner, log, time.time()
        self.passes: set[Pass] = set()

    def is_done(self) -> bool:
        self.passes |= {it for it in self._cleaner.passes(self._log) if it.end > self._begin}
        return bool(self.passes) and self._cleaner.is_clean(self._log)

    def wait(self) -> None:
        until(f"{self._cleaner.name} has cleaned {self._log.topic.name}", self.is_done, WITHIN, every=0.25)
        self.is_done()  # The last pass may have ended between its two questions.

    @property
    def leader_seconds(self) -> float:
        return sum(it.seconds for it in self.passes if it.broker == self._log.replicas[0])


def _number(text: str) -> float:
    return float(text.replace(",", ""))


def _disk_bytes(directory: Path) -> int:
    total = 0
    for file in directory.iterdir():
        with suppress(FileNotFoundError):  # The broker has just deleted it.
            total += file.stat().st_blocks * 512
    return total
