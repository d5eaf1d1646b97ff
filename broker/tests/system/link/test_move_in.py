"""A link moves three nodes of Apache Kafka into Flotilla: first topics of every kind, and then a running bank.

It does so from Kafka 3 and 4. With Kafka 4, both clusters lose brokers for `E2E_FAULTS_SECONDS` while the bank
is copied. `E2E_SEED=N` repeats the choices of a run.
"""

import json
import os
import random
import signal
import time
from collections import Counter
from collections.abc import Iterator

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

import committed
import linked
from clients import PythonProducer
from cluster import Cluster
from group_faults import take_turns
from jars import classpath, compiled, short_lived
from kafka_nodes import KafkaNodes
from linked import WITHIN, Link, create, flotilla
from report import Report
from stage import Process, Stage
from system.fault_steps import restart
from system.transactions.ledger import SOURCES, misbooked, miscounted, mismatches, postings, random_transfers
from until import until

LASTS = float(os.environ.get("E2E_FAULTS_SECONDS", "30"))
SETTINGS = """\
default.replication.factor=3
min.insync.replicas=2
auto.create.topics.enable=false
log.retention.hours=-1
log.cleaner.backoff.ms=200
group.initial.rebalance.delay.ms=0
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
transaction.abort.timed.out.transaction.cleanup.interval.ms=1000
broker.heartbeat.interval.ms=500
broker.session.timeout.ms=4000
"""
CLEANED = ("cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0.01")
CUTOVER_GOAL_SECONDS = 10
# Kafka Streams splits each transfer into two entries, and passes them through this topic.
REPARTITION = "bank-balances-repartition"


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1200 + LASTS)
def test_a_move_from_kafka_keeps_records_and_offsets(report):
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    for source, seconds in (("kafka3", 0.0), ("kafka", LASTS)):
        report.say(f"from {source}")
        with Stage(source) as own:
            kafka, cluster = KafkaNodes(own, SETTINGS, source=source), Cluster(own).start().wait_ready()
            link = Link(own, kafka.bootstrap, cluster.bootstrap)
            _topics(link, source == "kafka", report)
            _bank(link, [kafka.processes, list(cluster.brokers.values())], seconds, random.Random(seed), report)


def _topics(link: Link, has_share_groups: bool, report: Report) -> None:
    source, here = link.source, link.here
    create(source, "plain", 3)
    create(source, "stamped", 1, "message.timestamp.type=LogAppendTime", "max.message.bytes=100000000")
    create(source, "ledger", 2)
    create(source, "table", 1, *CLEANED)
    for codec in linked.CODECS:
        linked.write(source, "plain", 300, {"compression.type": codec}, size=5_000)
        linked.write(source, "table", 23, {"compression.type": codec})
    linked.write(source, "stamped", 3, {"message.max.bytes": 20_000_000}, size=3_000_000)
    linked.transact(source, "ledger", "cacaac" * 5 + "a")
    admin = AdminClient({"bootstrap.servers": source, "log_level": 0})
    next(iter(admin.delete_records([TopicPartition("plain", 0, 13)]).values())).result(WITHIN)
    linked.commit(source, "billing", "plain", 20)

    def is_cleaned() -> bool:
        linked.transact(source, "table", "cac")
        return len(linked.read(source, "table")) < 60

    until("Kafka has cleaned the table", is_cleaned, WITHIN, every=0.5)
    preview = json.loads(link.command("run", "--dry-run", "--json").stdout)
    report.check(
        "a dry run lists the topics and the groups", (len(preview["topics"]), preview["groups"]) == (4, ["billing"])
    )
    report.check(
        "and a config that Flotilla cannot follow", "max.message.bytes" in str(preview["warnings"]), str(preview)
    )
    refused = link.command("promote")
    report.check("`promote` refuses without a copy", refused.returncode == 1 and "has no copy" in refused.stderr)

    running = link.start()
    for topic, records in (("plain", 1_487), ("stamped", 3), ("ledger", 150), ("table", None)):
        copied = link.wait_same(topic)
        report.check(
            f"{topic} has the same records at the same offsets", copied == (records or copied) > 0, str(copied)
        )
    configs = json.loads(flotilla(here, "topic", "describe", "plain", "--json"))["settings"]
    report.check("the default retention of Kafka is set here", str(configs["retention.ms"]) == "-1", str(configs))

    linked.write(source, "plain", 100)
    linked.commit(source, "billing", "plain", 25)
    if has_share_groups:
        linked.start_share_group(source, "crew", "stamped", 2)
    begun = time.monotonic()
    promoted = link.command("promote")
    report.require("`promote` succeeds", promoted.returncode == 0, promoted.stderr)
    report.check_none("producers write here", linked.write(here, "plain", 10))
    report.figure("from the last record at Kafka to the first one here", time.monotonic() - begun, CUTOVER_GOAL_SECONDS)
    found = linked.position(here, "billing", "plain")
    report.check("a group has its last offset, without Kafka's leader epoch", found == (25, "note", None), str(found))
    if has_share_groups:
        job = json.loads(flotilla(here, "consume", "stamped", "--share", "crew", "--count", 1, "--json"))
        report.check("a share group goes on where it was", job["offset"] == 2, str(job["offset"]))
    report.check("no record is missing", len(linked.read(here, "plain")) == len(linked.read(source, "plain")) + 10)
    report.check(
        "the link has only warned of that config", running.log_since().count("Warning") == 1, running.log_since()
    )
    running.kill()


def _bank(link: Link, brokers: list[list[Process]], seconds: float, luck: random.Random, report: Report) -> None:
    """`brokers` has those of the source, and those here."""
    stage, orders = link.stage, random_transfers(random.Random(luck.random()))
    program = short_lived(compiled(classpath("clients/java"), SOURCES / "Bank.java", stage.dir / "classes"), "Bank")
    for topic in ("bank-transfers", "bank-ledger"):
        create(link.source, topic, 4)
    running = link.start("bank-link")

    def work(bootstrap: str, name: str, faults: Iterator[float]) -> tuple[Process, list[str]]:
        """Returns the running bank and the accepted transfers."""
        bank: Process = stage.process(name, [*program, bootstrap, "bank", 0, stage.dir]).start()
        before = _booked(bootstrap)
        customers = PythonProducer(bootstrap, "bank-transfers", orders, 100, {"sticky.partitioning.linger.ms": 0})
        customers.start()
        _wait_booked(bank, bootstrap, before + 200)
        take_turns(faults)
        _wait_booked(bank, bootstrap, _booked(bootstrap) + 1)
        customers.stop()
        customers.finish(WITHIN)
        report.require(f"{name}: each transfer is accepted", not customers.failed, str(customers.failed[:3]))
        return bank, [ack.line for ack in customers.acknowledged]

    def faults() -> Iterator[float]:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            victims = [*map(luck.choice, brokers), running]
            yield from restart(victims[: luck.choice((2, 3))], signal.SIGKILL, luck)
            yield luck.uniform(10, 15)

            # Kafka can need longer to restart, and the next kill would then take its majority.
            until("Kafka recovers", lambda: _has_recovered(link.source), WITHIN, every=1, ignoring=KafkaException)

    # It dies with transfers that it has not booked, and most likely within a transaction.
    bank, accepted = work(link.source, "bank-at-kafka", faults())
    bank.kill()

    def promote() -> bool:
        promoted = link.command("promote")
        if promoted.returncode != 0:
            report.say(promoted.stderr)
        return promoted.returncode == 0

    until("`promote` succeeds", promote, WITHIN, every=1)
    running.kill()
    owed = _owed_at_kafka(link, accepted, report)
    for process in brokers[0]:
        process.kill()

    report.note("the bank moves", f"with {len(accepted)} transfers, and {_booked(link.here) // 2} of them booked")
    bank, later = work(link.here, "bank-at-flotilla", iter(()))
    expected = owed + postings(later)
    _wait_booked(bank, link.here, expected.total())
    bank.kill()

    entries = _entries(committed.read(link.here, "bank-ledger"))
    report.check_none(f"each of {len(accepted + later)} transfers is booked once", mismatches(expected, entries))
    report.check_none("each balance follows from the one before, also across the move", miscounted(entries))


def _owed_at_kafka(link: Link, accepted: list[str], report: Report) -> Counter[tuple[str, ...]]:
    """Compares the promoted copy with Kafka. Returns what the ledger would get in all, if the bank stayed at Kafka."""
    offsets = _offsets(link.source)
    copied = _offsets(link.here)
    report.check("the bank has Kafka's offsets", copied == offsets, "" if copied == offsets else f"{copied}, {offsets}")

    stored = {topic: _read(link.source, topic) for topic in ("bank-transfers", REPARTITION, "bank-ledger")}
    for topic in ("bank-transfers", "bank-ledger"):
        report.check(f"{topic} has Kafka's records", _read(link.here, topic) == stored[topic])

    def unread(topic: str) -> committed.Records:
        return {
            number: [record for record in records if record[0] >= offsets.get((topic, number), 0)]
            for number, records in stored[topic].items()
        }

    owed = postings(committed.values(unread("bank-transfers")))
    owed.update(entry[:3] for entry in _entries(unread(REPARTITION)) + _entries(stored["bank-ledger"]))

    # A link copies what Kafka has stored, so a mistake from the faults before the move is not a failure of the link.
    if repeated := Counter(committed.values(stored["bank-transfers"])) - Counter(accepted):
        report.note("Kafka has stored transfers twice", str(list(repeated)[:10]))
    if wrong := misbooked(accepted, list(owed.elements())):
        report.note("the bank has misbooked transfers at Kafka", str(wrong[:10]))
    return owed


def _offsets(bootstrap: str) -> dict[tuple[str, int], int]:
    """The bank's committed offset in each partition."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})

    def listed() -> list[TopicPartition]:
        futures = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("bank")], require_stable=True)
        return list(futures["bank"].result(WITHIN).topic_partitions)

    found = until("the offsets are read", listed, WITHIN, every=0.5, ignoring=KafkaException)
    return {(it.topic, it.partition): it.offset for it in found}


def _entries(ledger: committed.Records) -> list[tuple[str, ...]]:
    return [(account, *value.split()) for records in ledger.values() for _, account, value in records]


def _has_recovered(bootstrap: str) -> bool:
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    return linked.is_in_sync(admin.list_topics(timeout=5))


def _read(bootstrap: str, topic: str) -> committed.Records:
    return until(f"{topic} is read", lambda: committed.read(bootstrap, topic), WITHIN, ignoring=KafkaException)


def _booked(bootstrap: str) -> int:
    return len(committed.values(_read(bootstrap, "bank-ledger")))


def _wait_booked(bank: Process, bootstrap: str, entries: int) -> None:
    def is_booked() -> bool:
        if not bank.alive:
            bank.start()
        return _booked(bootstrap) >= entries

    until(f"the ledger has {entries} entries", is_booked, 2 * WITHIN, every=1)
