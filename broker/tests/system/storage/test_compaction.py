"""Compacts topics with each codec and policy, compares them with a plain map, and reads them with every client.

All topics get two rounds of updates. A follower misses the second one, and with it tombstones that are written and then
cleaned away. It returns and leads, and the clients read from it: the deleted keys must not come back.
"""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

import pytest
from kafka.record import MemoryRecords

import compacted
import replicas
import wire
from cluster import NOT_YET, Cluster
from compacted import MINUTE_MS, QUICK, WITHIN, Record, survivors, updates
from jars import classpath
from node_metrics import Metrics
from report import Report
from stage import binary, run
from until import until

from . import range_readers
from .range_readers import Range

LEADER, AWAY = 1, 3
# What is left of these fills more than one entry of the log.
UPDATES, KEYS = 3000, 2500
# Ages of timestamps in minutes. Retention spares a record that has just arrived, unless `retention.ms` is very short.
# So the records that it must keep are ahead of the clock.
OLD, AHEAD = 120, -30
EXPIRING = {"delete.retention.ms": "100", "max.compaction.lag.ms": "1000"}
DELETED = "deleted-while-away"
INVALID_RECORD = 87


@dataclass
class Topic:
    name: str
    configs: dict[str, str] = field(default_factory=dict)
    codec: str = "none"
    written: list[Record] = field(default_factory=list)
    # Retention deletes the records below `start`. Those from `young` on are within the minimum lag.
    start: int = 0
    young: int | None = None

    def write(self, cluster: Cluster, records: list[Record], batch: int = 100) -> None:
        self.written += compacted.write(cluster.bootstrap, self.name, records, self.codec, batch)

    def expected(self) -> list[Record]:
        old = self.written[self.start : self.young]
        return survivors(old, "delete.retention.ms" in self.configs) + self.written[self.start + len(old) :]


@pytest.mark.timeout(600)
def test_compaction_keeps_the_last_record_of_each_key(stage, report):
    cluster = Cluster(stage, over_http=True).start().wait_ready()
    topics = {
        topic.name: topic
        for topic in (
            *(Topic(codec, codec=codec) for codec in wire.CODECS),
            Topic("recoded", {"compression.type": "zstd"}, codec="gzip"),
            Topic("emptied", EXPIRING, codec="lz4"),
            Topic("retained", {"cleanup.policy": "compact,delete", "retention.ms": "-1"}),
            Topic("lagging", {"min.compaction.lag.ms": str(60 * MINUTE_MS)}),
        )
    }
    for topic in topics.values():
        configs = {"cleanup.policy": "compact", **QUICK, **topic.configs}
        compacted.create(cluster.bootstrap, topic.name, list(cluster.brokers), configs)
    compacted.lead(cluster, LEADER, list(topics))
    report.check("a record without a key gets INVALID_RECORD", _keyless_error(cluster) == INVALID_RECORD)

    begin = time.time() * 1000
    _first_round(cluster, topics)
    _check_codec(report, cluster, topics["recoded"])
    _wait_compacted(report, cluster, topics, "after the first round")
    _check_figures(report, cluster, topics, begin)

    replicas.wait_equal(cluster, "emptied")
    cluster.brokers[AWAY].kill()
    _second_round(cluster, topics)
    _wait_compacted(report, cluster, topics, "after the second round")
    tombstone = max(record.offset for record in topics["emptied"].written if record.key == DELETED)
    until("the leader's log drops the tombstone", lambda: _has_dropped(cluster, tombstone), WITHIN, 0.5, NOT_YET)
    before = {name: compacted.states(cluster, name) for name in wire.CODECS}

    cluster.brokers[AWAY].start()
    cluster.wait_no_problems("with the follower back")
    compacted.lead(cluster, AWAY, list(topics))
    revived = [str(record) for record in compacted.read(cluster.bootstrap, "emptied") if record.key == DELETED]
    report.check_none("a follower that has missed a tombstone leads, and the key stays deleted", revived)
    after = {name: compacted.states(cluster, name) for name in wire.CODECS}
    report.check_none("it describes the passes of the old leader", compacted.difference([after], [before]))

    for name in (*wire.CODECS, "recoded"):
        _check_codec(report, cluster, topics[name])
    _check_clients(report, cluster, topics)
    _check_logs(report, cluster, topics)


def _keyless_error(cluster: Cluster) -> int | None:
    with wire.Connection(cluster.kafka(LEADER)) as connection:
        try:
            connection.produce("none", 0, b"no key")
        except wire.ProduceError as error:
            return error.code
    return None


def _first_round(cluster: Cluster, topics: dict[str, Topic]) -> None:
    def write(topic: Topic) -> None:
        records = updates(UPDATES, KEYS, "first", {"lagging": OLD, "retained": AHEAD}.get(topic.name, 0))
        if topic.name == "retained":
            # So few that they share their batch and their entry with young records.
            old = [replace(it, key=f"old-{it.key}") for it in updates(20, 10, "old", OLD)]
            records = old + records
        topic.write(cluster, [*records, Record(DELETED, "visible", records[-1].timestamp)])

    with ThreadPoolExecutor(len(topics)) as pool:
        list(pool.map(write, topics.values()))


def _second_round(cluster: Cluster, topics: dict[str, Topic]) -> None:
    def write(topic: Topic) -> None:
        records = updates(UPDATES, KEYS, "second", AHEAD if topic.name == "retained" else 0)
        now = records[0].timestamp
        records.insert(0, Record(DELETED, None, now))
        # Whole batches lose all their records, which leaves a wide gap.
        records[1000:1000] = [Record("busy", str(number), now) for number in range(300)]
        if topic.name == "emptied":
            records += [Record(f"key-{number}", None, now) for number in range(KEYS // 2)]
        elif topic.name == "retained":
            topic.start = next(it.offset for it in topic.written if not it.key.startswith("old-"))
            cluster.broker("topic", "alter", topic.name, "--config", "retention.ms=1000")
        elif topic.name == "lagging":
            # One batch, because after a pass over a part of them, the next one would wait for the young records.
            topic.write(cluster, updates(UPDATES, KEYS, "late", OLD), batch=UPDATES)
            topic.young = len(topic.written)
        topic.write(cluster, records)

    with ThreadPoolExecutor(len(topics)) as pool:
        list(pool.map(write, topics.values()))


def _wait_compacted(report: Report, cluster: Cluster, topics: dict[str, Topic], when: str) -> None:
    for topic in topics.values():
        expected = topic.expected()
        compacted.wait_left(cluster, topic.name, expected, has_young=topic.young is not None)
        counts = f"{len(expected)} of {len(topic.written)} records"
        report.check(f"{when}, {topic.name} equals a plain map", len(expected) < len(topic.written), counts)


def _stored(cluster: Cluster, topic: str) -> bytes:
    """The batches of a topic that starts at offset 0, as its leader sends them."""
    leader, data, offset = cluster.leaders(topic)[0], b"", 0
    while True:
        wanted = [{"Topic": topic, "Partitions": [{"FetchOffset": offset, "PartitionMaxBytes": 10_000_000}]}]
        (answer,) = compacted.call(cluster, leader, "Fetch", 11, Topics=wanted)["Responses"][0]["Partitions"]
        assert answer["ErrorCode"] == 0 and answer["Records"], answer
        data += answer["Records"]
        offset = max(record.offset for batch in MemoryRecords(answer["Records"]) for record in batch) + 1
        if offset == answer["HighWatermark"]:
            return data


def _check_codec(report: Report, cluster: Cluster, topic: Topic) -> None:
    wanted = topic.configs.get("compression.type", topic.codec)
    batches = MemoryRecords(_stored(cluster, topic.name))
    # The producer sends a batch as it is if compression would not shorten it, as with a single small record.
    found = {wire.CODECS[batch.compression_type] for batch in batches if len(list(batch)) > 1}
    report.check(f"{topic.name}, produced with {topic.codec}, is stored with {wanted}", found == {wanted}, str(found))


def _check_figures(report: Report, cluster: Cluster, topics: dict[str, Topic], begin: float) -> None:
    """Compares `topic describe` with the stored batches, and the metrics with `topic describe`."""
    (state,), stored = compacted.states(cluster, "none"), len(_stored(cluster, "none"))
    is_clean = (state["dirty-ratio"], state["dirty-bytes"], state["clean-bytes"]) == (0, 0, stored)
    report.check(f"`topic describe` shows {stored} clean bytes and no dirty ones", is_clean, str(state))
    gone = set(topics["none"].written) - set(topics["none"].expected())
    least = sum(len(record.key) + len(record.value or "") for record in gone)
    is_counted = least < state["saved-bytes"] < 2 * least and state["written-bytes"] >= stored
    report.check("and what was saved and written", is_counted, f"the removed keys and values have {least} bytes")
    report.check("and when the last pass ended", begin < state["last-pass-ms"] <= time.time() * 1000)

    def agreeing() -> Metrics:
        described = [compacted.states(cluster, name)[0] for name in topics]
        page = Metrics(cluster.queue_port.values())
        for name in ("passes", "saved-bytes", "written-bytes"):
            counted, total = page.sum(f"cleaner_{name.replace('-', '_')}_total"), sum(it[name] for it in described)
            if counted != total:
                raise ValueError(f"{name}: {counted} in the metrics, {total} in `topic describe`")
        return page

    page = until("the metrics count what `topic describe` shows", agreeing, 30, every=0.5, ignoring=NOT_YET)
    read, produced = page.sum("cleaner_read_bytes_total"), page.sum("produced_bytes_total")
    report.check("the metrics agree, and the cleaner has read all", read >= produced, f"{read} of {produced} bytes")
    end, duration = (page.sum(f"cleaner_last_pass_{what}_milliseconds") for what in ("end", "duration"))
    report.check("they time the last pass", begin < end - duration <= end <= time.time() * 1000, f"{duration} ms")
    gauges = [page.sum(f"cleaner_{name}") for name in ("max_dirty_percent", "uncleanable_partitions")]
    report.check("they show nothing dirty or uncleanable", gauges == [0, 0], str(gauges))


def _check_clients(report: Report, cluster: Cluster, topics: dict[str, Topic]) -> None:
    batches = [[record.offset for record in batch] for batch in MemoryRecords(_stored(cluster, "none"))]
    widest = max(offsets[-1] - offsets[0] for offsets in batches)
    report.check("batches of 100 records are merged", widest > 100, f"{len(batches)} batches, up to {widest} offsets")
    pairs = zip(batches, batches[1:], strict=False)
    between = [before[-1] + 1 for before, after in pairs if before[-1] + 1 < after[0]]
    report.require("a gap lies between two batches", between, str(between))

    def rest(topic: Topic, start: int) -> Range:
        return Range(topic.name, start, [record for record in topic.expected() if record.offset >= start])

    def last_gap(topic: Topic) -> Range:
        return rest(topic, max({it.offset for it in topic.written} - {it.offset for it in topic.expected()}))

    ranges = [rest(topics["none"], between[-1])]
    for topic in topics.values():
        ranges += [rest(topic, topic.start), last_gap(topic)]
    # From within the expired tombstones, only the last one is left to take a client to the end.
    emptied = last_gap(topics["emptied"])
    report.require("a topic ends in expired tombstones", [it.value for it in emptied.records] == [None])

    jobs = [(name, reader, ranges) for name, reader in range_readers.installed(report).items()]
    if tools := classpath("java-tools"):
        jobs.append(("kafka-console-consumer.sh", range_readers.console_consumer(tools), [ranges[0], emptied]))
    with ThreadPoolExecutor(len(jobs)) as pool:
        reads = [(name, parts, pool.submit(reader, cluster, parts)) for name, reader, parts in jobs]
        for name, parts, read in reads:
            range_readers.check(report, name, read.result, parts)


def _check_logs(report: Report, cluster: Cluster, topics: dict[str, Topic]) -> None:
    for name in topics:
        replicas.wait_equal(cluster, name)
    dump, (state,) = cluster.dump(AWAY, "none", 0), compacted.states(cluster, "none")
    begun = re.findall(r" begin pass=(\d+) limit=(\d+)$", dump, re.MULTILINE)
    steps = re.findall(r"kind=batch .* keep pass=(\d+) range=(\d+)\.\.(\d+)$", dump, re.MULTILINE)
    is_shown = begun and int(begun[-1][0]) == state["passes"]
    report.require("all replicas are equal, and `log dump` shows the last pass", is_shown, str(begun))
    edges = [edge for number, first, last in steps if number == begun[-1][0] for edge in (int(first), int(last) + 1)]
    is_whole = [0, *edges[1::2]] == [*edges[::2], len(topics["none"].written)] and edges[-1] == int(begun[-1][1])
    report.check("its steps cover all offsets", is_whole and len(edges) > 2, str(edges))
    for broker in cluster.brokers:
        done = run([binary("broker"), "log", "verify", cluster.data(broker)])
        report.check(f"`log verify` accepts the disk of broker {broker}", done.returncode == 0, done.stderr[-500:])
    status = json.loads(cluster.manager("status", "--json").stdout)
    # This test pins its topics to one leader, which the status rightly reports.
    notices = [notice for notice in status["notices"] if "pinned to brokers" not in notice]
    report.check_none("`manager status` has no problem and no other notice", status["problems"] + notices)


def _has_dropped(cluster: Cluster, offset: int) -> bool:
    """Whether the leader of "emptied" has dropped the entry in which that offset was produced."""
    dump = cluster.dump(LEADER, "emptied", 0)
    return all(int(first) > offset for first in re.findall(r"offsets=(\d+)\.\.\d+ .* crc=ok$", dump, re.MULTILINE))
