"""What a partition makes of transactions: requests in flight, the aborted list, compaction and retention."""

import time

from kafka.record import MemoryRecords

import compacted
import replicas
from client_programs import CLIENTS
from cluster import Cluster
from compacted import MINUTE_MS, QUICK, Record
from report import Report
from stage import binary, run
from system.storage import range_readers
from transactions import raw
from transactions.raw import WITHIN, Producer, unkeyed
from until import until

from . import views

ROUNDS, IN_FLIGHT = 40, 5


def in_flight(report: Report, cluster: Cluster) -> None:
    """The batches of a transaction arrive while the markers of the last one are still under way."""
    for protocol in ("V1", "V2"):
        topic, expected = views.create(cluster, f"in-flight-{protocol}"), []
        producer = Producer(cluster, topic, topic, is_v2=protocol == "V2")
        for number in range(ROUNDS):
            values, is_kept = [f"{number}.{it}" for it in range(IN_FLIGHT)], number % 3 != 1
            producer.write(*map(unkeyed, values))
            producer.end(is_kept)
            expected += values * is_kept
        raw.wait_state(cluster, topic, "CompleteCommit")
        law = f"{protocol}: {ROUNDS} transactions back to back, each with {IN_FLIGHT} requests in flight"
        report.check_none(law, views.differs(cluster, topic, expected))


def overlapping(report: Report, cluster: Cluster) -> None:
    """The transaction that begins first is aborted last, and both producers commit afterwards."""
    topic, now = views.create(cluster, "overlapping"), int(time.time() * 1000)
    outer, inner = (Producer(cluster, name, topic, is_v2=False) for name in ("outer", "inner"))
    outer.write(unkeyed("aborted"))  # 0
    inner.write(unkeyed("aborted"))  # 1
    inner.finish(False)  # 2
    inner.write(unkeyed("kept"), timestamp=now)  # 3
    inner.finish(True)  # 4
    outer.finish(False)  # 5
    outer.write(unkeyed("kept"), timestamp=now)  # 6
    outer.finish(True)  # 7

    def aborted(offset: int, limit: int = 1 << 20) -> list[tuple[int, int]]:
        listed = raw.fetch(cluster, topic, offset, limit)["AbortedTransactions"]
        return [(it["ProducerId"], it["FirstOffset"]) for it in listed]

    found = [aborted(offset) for offset in (0, 2, 3, 6)] + [aborted(0, limit=1)]
    both = [(outer.id, 0), (inner.id, 1)]
    law = "a response lists the aborted transactions that overlap it, by first offset"
    report.check(law, found == [both, both, both[:1], [], both[:1]], str(found))
    kept = [Record(None, "kept", now, offset=offset) for offset in (3, 6)]
    # Not from offset 1: KafkaJS takes one entry of the list for each record, and would need both there.
    ranges = [range_readers.Range(topic, start, [it for it in kept if it.offset >= start]) for start in (0, 3, 4)]
    read = range_readers.program(CLIENTS["KafkaJS"][0])(cluster, ranges)
    problems = compacted.difference(read, [line for part in ranges for line in part.lines()])
    report.check_none("KafkaJS, which relies on that order, reads only the committed records", problems)

    outer.write(unkeyed("open"))  # 8
    with raw.started_fetch(cluster, topic, 8) as answer:
        outer.write(unkeyed("open"))  # 9
        outer.end(True)
        offsets = [batch.base_offset for batch in MemoryRecords(answer()["Records"])]
    report.check("a fetch at the last stable offset waits for the commit", offsets == [8, 9, 10], str(offsets))


def compaction(report: Report, cluster: Cluster) -> None:
    configs = {"cleanup.policy": "compact", "max.compaction.lag.ms": "1000", **QUICK}
    topic = views.create(cluster, "compacted", configs=configs)
    one, other = (Producer(cluster, f"compacted-{is_v2}", topic, is_v2) for is_v2 in (False, True))

    def check_left(law: str, stable: list[str], unstable: list[str]) -> None:
        def is_left() -> bool:
            problems = views.differs(cluster, topic, stable + unstable, "read_uncommitted")
            # One marker may stay: that at the last offset of a pass, which takes consumers to the end.
            if problems or len(raw.markers(cluster, topic)) > 1 or compacted.states(cluster, topic)[0]["is-running"]:
                raise ValueError(problems or raw.markers(cluster, topic))
            return True

        until(law, is_left, WITHIN, every=0.5, ignoring=compacted.RETRIABLE)
        report.check_none(law, views.differs(cluster, topic, stable))

    for number in range(5):
        one.write([(key, f"{key}{number}") for key in "abcd"])
        one.finish(True)
        other.write([("a", "aborted"), ("b", None), ("never", "aborted")])
        other.finish(False)
    check_left("compaction drops markers and aborted records, which win no key", ["a4", "b4", "c4", "d4"], [])

    compacted.write(cluster.bootstrap, topic, [Record("a", "a5", int(time.time() * 1000))])
    one.write([("c", "undecided"), ("d", None)])
    other.write([("b", "b5")])
    other.finish(True)
    check_left("it ends at an open transaction", ["b4", "c4", "d4", "a5"], ["undecided", "", "b5"])

    successor = next(node for node in cluster.brokers if node != raw.leader(cluster, topic))
    compacted.lead(cluster, successor, [topic])
    one.finish(False)
    check_left("a new leader compacts the rest after the abort", ["c4", "d4", "a5", "b5"], [])


def retention(report: Report, cluster: Cluster, outcome: str) -> None:
    """Retention deletes the first half of a transaction. The second half is ahead of the clock, and stays."""
    topic = views.create(cluster, f"retained-{outcome}", configs={"retention.ms": "1000"})
    producer = Producer(cluster, topic, topic)
    producer.write(unkeyed("aborted"))
    producer.finish(False)
    start = producer.write(unkeyed("old"))[0] + 1
    until(f"{topic} is empty", lambda: raw.fetch(cluster, topic, start)["LogStartOffset"] == start, WITHIN, every=0.3)
    producer.write(unkeyed("young"), timestamp=int(time.time() * 1000) + 30 * MINUTE_MS)
    found = raw.fetch(cluster, topic, start)
    is_held = (found["LastStableOffset"], found["HighWatermark"], found["Records"]) == (start, start + 1, b"")
    report.check(f"{topic}: a transaction whose start is deleted holds readers back", is_held, str(found))
    producer.finish(outcome == "commit")
    problems = views.differs(cluster, topic, ["young"] * (outcome == "commit"))
    problems += views.differs(cluster, topic, ["young"], "read_uncommitted")
    report.check_none(f"{topic}: its {outcome} applies to the rest", problems)


def logs(report: Report, cluster: Cluster) -> None:
    """It looks at the topics of the other parts."""
    for topic in ("in-flight-V1", "in-flight-V2", "compacted"):
        report.check(
            f"`log dump` shows {topic} sound and equal in all replicas", replicas.wait_equal(cluster, topic, 30)
        )
    for broker in cluster.brokers:
        done = run([binary("broker"), "log", "verify", cluster.data(broker)])
        report.check(f"`log verify` accepts the disk of broker {broker}", done.returncode == 0, done.stderr[-500:])
