"""Kafka Streams and Kafka Connect restore their state from compacted topics, while brokers are killed.

Each broker in turn is killed while both work and the cleaner compacts their topics. Then the Streams application loses
its disk and its input, so that only the changelog can restore its table. The worker of Connect has no disk: it finds
its connectors and their positions in its internal topics.
"""

import re
import shutil
from collections.abc import Callable
from contextlib import closing

import pytest
from confluent_kafka import OFFSET_END, Consumer, TopicPartition
from confluent_kafka.admin import AdminClient

import compacted
import connect
from cluster import Cluster
from compacted import QUICK, RETRIABLE, Record, updates
from jars import classpath, short_lived
from java_programs import SOURCES, WITHIN
from report import Report
from stage import Stage
from system.storage import range_readers
from system.storage.range_readers import Range
from until import until

CONFIGS = {**QUICK, "delete.retention.ms": "100", "max.compaction.lag.ms": "1000"}
INPUT, CHANGELOG = "shop-updates", "shop-table-changelog"
PARTITIONS, UPDATES, KEYS = 2, 3000, 2000


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1200)
def test_streams_and_connect_reload_state_from_compacted_topics(stage, report):
    libraries, tools = classpath("clients/java"), classpath("java-tools")
    cluster = Cluster(stage).start().wait_ready()
    _streams(stage, report, cluster, libraries)
    _spring(report, cluster, libraries)
    _connect(stage, report, cluster, tools)


def _kill_each(cluster: Cluster, work: Callable[[str], None], settle: Callable[[], None]) -> None:
    """Kills each broker after some work, which is not waited for, and restarts it when more work has settled."""
    for broker, process in cluster.brokers.items():
        work(f"before-{broker}")
        process.kill()
        work(f"without-{broker}")
        settle()
        process.start()
        cluster.wait_no_problems(f"after the restart of broker {broker}")


def _wait_compacted(cluster: Cluster, topic: str, partitions: int) -> tuple[int, int]:
    """Waits until no key is there twice and no tombstone could go. Returns the records left, and those written."""

    def counts() -> tuple[int, int]:
        left = written = 0
        for partition in range(partitions):
            found = compacted.messages(cluster.bootstrap, topic, partition)
            if len({it.key() for it in found}) < len(found) or any(it.value() is None for it in found[:-1]):
                raise ValueError(f"partition {partition} has {len(found)} records")
            left, written = left + len(found), written + (found[-1].offset() + 1 if found else 0)
        return left, written

    return until(f"{topic} is compacted", counts, WITHIN, every=1, ignoring=RETRIABLE)


def _streams(stage: Stage, report: Report, cluster: Cluster, libraries: str) -> None:
    cluster.create_topic(INPUT, PARTITIONS)
    dump, pause = stage.dir / "table", stage.dir / "pause"
    words = [SOURCES / "Table.java", cluster.bootstrap, "shop", stage.dir, *map("=".join, CONFIGS.items())]
    program = stage.process("streams", short_lived(libraries, *words)).start()
    latest: dict[str, str | None] = {}

    def work(seed: str) -> None:
        for partition in range(PARTITIONS):
            records = updates(UPDATES, KEYS, f"{seed}-{partition}")
            records = [Record(f"{it.key}-{partition}", it.value, it.timestamp) for it in records]
            compacted.write(cluster.bootstrap, INPUT, records, partition=partition)
            latest.update((record.key, record.value) for record in records)

    def table_difference() -> list[str]:
        expected = sorted(f"{key} {value}" for key, value in latest.items() if value is not None)
        return compacted.difference(sorted(dump.read_text().splitlines()), expected)

    def settle() -> None:
        until("the table equals a plain map", lambda: not table_difference(), WITHIN, every=0.5, ignoring=OSError)
        _wait_compacted(cluster, CHANGELOG, PARTITIONS)

    until("Streams runs", dump.exists, WITHIN)
    _kill_each(cluster, work, settle)
    until("Streams has committed all input", lambda: _has_committed(cluster), WITHIN, every=0.5, ignoring=RETRIABLE)
    program.kill()
    left, written = _wait_compacted(cluster, CHANGELOG, PARTITIONS)
    report.check("the changelog of Streams is compacted", left < written / 5, f"{left} of {written} records are left")

    shutil.rmtree(stage.dir / "state")
    dump.unlink()
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
    for deleted in admin.delete_records([TopicPartition(INPUT, it, OFFSET_END) for it in range(PARTITIONS)]).values():
        deleted.result(WITHIN)
    pause.touch()
    position = program.log_size()
    program.start()
    paused = until("it restores", lambda: re.search(r"paused in partition (\d)", program.log_since(position)), WITHIN)
    leader = cluster.brokers[cluster.wait_led(CHANGELOG, PARTITIONS)[int(paused[1])]]
    leader.kill()
    pause.unlink()
    until("the table is restored", dump.exists, WITHIN)
    report.check_none("it loses its disk, a leader dies as it restores, and its table equals a map", table_difference())
    restored = sum(map(int, re.findall(r"restored (\d+) records", program.log_since(position))))
    report.check("it has read only what compaction has left", restored == left, f"{restored} records")
    work("restored")
    settle()
    program.kill()
    leader.start()
    cluster.wait_no_problems("after the restoration")


def _has_committed(cluster: Cluster) -> bool:
    with closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "shop", "log_level": 0})) as group:
        committed = group.committed([TopicPartition(INPUT, partition) for partition in range(PARTITIONS)], 30)
        return all(it.offset == group.get_watermark_offsets(it, 30)[1] for it in committed)


def _spring(report: Report, cluster: Cluster, libraries: str) -> None:
    """Reads the changelog, from its start and from within its last gap."""
    left = compacted.read(cluster.bootstrap, CHANGELOG)
    gap = max(set(range(left[-1].offset)) - {record.offset for record in left})
    ranges = [Range(CHANGELOG, start, [it for it in left if it.offset >= start]) for start in (0, gap)]
    reader = range_readers.program(short_lived(libraries, SOURCES / "SpringRanges.java"))
    range_readers.check(report, "Spring Kafka", lambda: reader(cluster, ranges), ranges)


def _connect(stage: Stage, report: Report, cluster: Cluster, tools: str) -> None:
    stores = ("config", "offset", "status")
    settings = {f"{store}.storage.{name}": value for store in stores for name, value in CONFIGS.items()}
    worker = connect.Worker(stage, cluster, tools, settings)
    worker.append([])
    worker.process.start()
    worker.configure()
    worker.ask("PUT", "/connectors/gone/config", {**worker.connectors["sink"], "file": str(stage.dir / "gone.txt")})

    def work(name: str) -> None:
        worker.connectors["source"]["note"] = name
        worker.configure()
        worker.append(f"{name} {number}" for number in range(100))

    def is_copied() -> bool:
        """Connect delivers at least once, so a killed broker may cause copies of a line."""
        positions = [it["offset"]["position"] for it in worker.ask("GET", "/connectors/source/offsets")["offsets"]]
        lines = list(dict.fromkeys(worker.sink.read_text().splitlines()))
        return positions == [worker.source.stat().st_size] and lines == worker.source.read_text().splitlines()

    def settle() -> None:
        until("the file is copied, and its position stored", is_copied, WITHIN, every=0.5, ignoring=OSError)

    _kill_each(cluster, work, settle)
    worker.ask("DELETE", "/connectors/gone")
    worker.process.terminate(WITHIN)
    for topic, partitions in connect.INTERNAL.items():
        left, written = _wait_compacted(cluster, topic, partitions)
        report.check(f"{topic} is compacted", left < written, f"{left} of {written} records are left")

    copied = worker.sink.read_text()
    worker.process.start()
    cluster.brokers[cluster.wait_led("connect-configs", 1)[0]].kill()
    found = {name: it["info"]["config"] for name, it in _listed(worker).items()}
    expected = {name: {**config, "name": name} for name, config in worker.connectors.items()}
    report.check_none(
        "Connect restarts while a leader dies, with the last configs and without the deleted connector",
        compacted.difference([found], [expected]),
    )
    lines = [f"restarted {number}" for number in range(100)]
    worker.append(lines)
    settle()
    added = worker.sink.read_text().removeprefix(copied).splitlines()
    report.check_none("it goes on where it has stopped", compacted.difference(added, lines))


def _listed(worker: connect.Worker) -> dict[str, dict]:
    return until("Connect lists connectors", lambda: worker.ask("GET", "/connectors?expand=info"), WITHIN, every=0.5)
