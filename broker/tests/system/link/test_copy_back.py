"""The way back: `link copy-back` returns to Apache Kafka what was written to Flotilla after the cutover."""

import json
import os
from contextlib import closing

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import linked
from clients import consumer
from linked import WITHIN, create
from system.backup.case import Case
from until import until

from .cutover.move import Move
from .cutover.records import Record, committed, send, without_offsets
from .cutover.sources import Kafka4, Source
from .cutover.way_back import check_deleted_keys, check_new_queue

BULK_RECORDS = 40_000
KILLS = 3
# A text pipe would change or lose each of these.
AWKWARD = [
    Record(bytes(range(256)), bytes(range(255, -1, -1))),
    Record(b"two\nlines\r", b"key\n"),
    Record(b"", b""),
    Record(None, b"deleted"),
    Record(None, None),
    Record(b"headers", headers=[("same", b"1"), ("same", b"\0\xff"), ("empty", b""), ("null", None), ("é", b"\n")]),
    Record(b"old", timestamp=1_000_000_000_000),
    Record(b"older", timestamp=1),
    Record(os.urandom(900_000)),
]

pytestmark = [pytest.mark.long, pytest.mark.needs("java", "mvn"), pytest.mark.timeout(900)]


def test_every_field(case: Case) -> None:
    kafka = Kafka4(case).start()
    create(kafka.bootstrap, "table", 1, "cleanup.policy=compact")
    send(kafka.bootstrap, "table", [Record(b"secret", b"alice"), Record(b"old", b"bob")])
    move = _cut_over(case, kafka, "table")
    destination = move.destination

    send(destination.bootstrap, "orders", AWKWARD)
    linked.transact(destination.bootstrap, "orders", "acaca")
    send(destination.bootstrap, "table", [Record(None, b"alice"), Record(b"new", b"bob")])
    destination.command("topic", "alter", "orders", "--partitions", 3)
    send(destination.bootstrap, "orders", [Record(b"in an added partition", partition=2)])
    destination.create("fresh", "cleanup.policy=compact", partitions=2)
    send(destination.bootstrap, "fresh", [Record(b"value", b"key", partition=1)])

    # Each group maps to the number of committed records of partition 0 that it has read.
    records = [record for record in committed(destination.bootstrap, "orders") if record.partition == 0]
    after_aborted = len(records) - 10
    read = {"early": 5, "middle": len(records) - 3, "before-aborted": after_aborted, "finished": len(records)}
    for group, count in read.items():
        linked.commit(destination.bootstrap, group, "orders", records[count - 1].offset + 1)

    before = linked.read(kafka.bootstrap, "orders")
    planned = _counts(move.succeed("copy-back", "--dry-run"))
    case.same("a dry run lists the topics", sorted(planned), ["fresh", "orders", "table"])
    case.same("and changes no record", linked.read(kafka.bootstrap, "orders"), before)
    case.check("and creates no topic", "fresh" not in kafka.command("topic", "list"))

    said = move.succeed("copy-back")
    case.same("the command counts the records", _counts(said), {"fresh": 1, "orders": len(AWKWARD) + 21, "table": 2})
    case.same("and lists the groups", sorted(said["groups"]), sorted(read))
    for topic in ("fresh", "orders", "table"):
        _check_returned(move, topic)

    settings = json.loads(kafka.command("topic", "describe", "fresh", "--json"))["settings"]
    case.same("the new topic has its configs", settings["cleanup.policy"], "compact")

    returned = [record for record in committed(kafka.bootstrap, "orders") if record.partition == 0]
    for group, count in read.items():
        offset, metadata, _ = linked.position(kafka.bootstrap, group, "orders")
        passed = sum(record.offset < offset for record in returned)
        case.same(f"the group {group} continues at the same record", (passed, metadata), (count, "note"))
        case.check("its offset is in range", offset <= _end(kafka, "orders"), offset)

    move.succeed("copy-back")
    _check_returned(move, "orders")

    send(destination.bootstrap, "orders", [Record(b"straggler")])
    move.succeed("copy-back")
    _check_returned(move, "orders")


def test_application_state(case: Case) -> None:
    kafka = Kafka4(case).start()
    move = Move(case, kafka.bootstrap)
    check_deleted_keys(move)
    check_new_queue(move)


def test_killed(case: Case) -> None:
    kafka = Kafka4(case).start()
    move = _cut_over(case, kafka)
    destination = move.destination.bootstrap

    # The records are equal, so the command cannot tell by their contents where to continue.
    send(destination, "orders", [Record(bytes(1_000), timestamp=1_700_000_000_000)] * BULK_RECORDS)
    linked.transact(destination, "orders", "ac")
    last = committed(destination, "orders")[-1]
    linked.commit(destination, "billing", "orders", last.offset)

    # The quota makes the copy slow enough to interrupt.
    kafka.command("quota", "set", "--client-id", "*", "--write", "500k")
    copying = case.stage.process(f"{case.name}-copy-back", move.link.argv("copy-back"))
    for _ in range(KILLS):
        end = _end(kafka, "orders")
        copying.start()
        until("more records arrive", lambda end=end: _end(kafka, "orders") > end or not copying.alive, WITHIN)
        case.check("the command is killed while it copies", copying.alive, copying.log_since())
        copying.kill()

    case.check("the copy is incomplete", _end(kafka, "orders") < BULK_RECORDS, _end(kafka, "orders"))
    position = linked.position(kafka.bootstrap, "billing", "orders")[0]
    case.check("no offset is committed before the records", position < 0, position)

    kafka.command("quota", "remove", "--client-id", "*")
    move.succeed("copy-back")
    _check_returned(move, "orders")
    position = linked.position(kafka.bootstrap, "billing", "orders")[0]
    case.same("the group continues at the same record", position, committed(kafka.bootstrap, "orders")[-1].offset)


def test_overlapping_runs(case: Case) -> None:
    """A run cannot see another run's first batch yet, as after a kill while the source replicates that batch."""
    kafka = Kafka4(case).start()
    create(kafka.bootstrap, "wide", 40)
    move = _cut_over(case, kafka, "wide")
    send(move.destination.bootstrap, "wide", [Record(b"new", partition=number % 40) for number in range(200)])

    runs = [case.stage.process(f"{case.name}-{number}", move.link.argv("copy-back")).start() for number in range(3)]
    for run in runs:
        case.check("each run succeeds", run.child.wait(WITHIN) == 0, run.log_since()[-300:])
    _check_returned(move, "wide")


def test_uncommitted_batch(case: Case) -> None:
    """The source commits a killed run's batch only after the next run has stopped waiting for it."""
    kafka = Kafka4(case).start()
    move = _cut_over(case, kafka)
    follower = kafka.start_slow_follower()
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
    until("the follower joins", lambda: 2 in admin.list_topics(timeout=WITHIN).brokers, WITHIN, every=0.5)
    admin.create_topics([NewTopic("slow", 1, replica_assignment=[[1, 2]])])["slow"].result(WITHIN)

    move.destination.create("slow", partitions=1)
    send(move.destination.bootstrap, "slow", [Record(b"one")])
    copying = case.stage.process(f"{case.name}-copy-back", move.link.argv("copy-back")).start()
    until("the leader has the batch", lambda: any(it.stat().st_size for it in kafka.data.glob("slow-0/*.log")), WITHIN)
    copying.kill()

    send(move.destination.bootstrap, "slow", [Record(b"two")])
    differences = move.refuse("copy-back")
    case.check("the command names the cause", "has not yet committed" in str(differences), differences)

    follower.kill()
    until("the leader commits the batch", lambda: _end(kafka, "slow") > 0, WITHIN, every=0.5)
    move.succeed("copy-back")
    _check_returned(move, "slow")


def test_foreign_records(case: Case) -> None:
    kafka = Kafka4(case).start()
    move = _cut_over(case, kafka)
    send(move.destination.bootstrap, "orders", [Record(b"one"), Record(b"two")])
    send(kafka.bootstrap, "orders", [Record(b"from a forgotten producer")])
    end = _end(kafka, "orders")

    differences = move.refuse("copy-back")
    case.same("the command names the other record", [it["kind"] for it in differences], ["foreign"])
    case.same("and copies nothing", _end(kafka, "orders"), end)

    for attempt in ("once that is accepted, the records follow it", "a repetition adds nothing"):
        move.succeed("copy-back", "--accept", differences[0]["accept"])
        values = [it.value for it in committed(kafka.bootstrap, "orders") if it.offset >= end - 1]
        case.same(attempt, values, [b"from a forgotten producer", b"one", b"two"])


def _cut_over(case: Case, kafka: Source, *other_topics: str) -> Move:
    """Moves `orders`, which ends in an aborted transaction, and the other topics. No link runs afterwards."""
    move = Move(case, kafka.bootstrap)
    create(kafka.bootstrap, "orders", 1)
    move.write("orders", 20)
    linked.transact(kafka.bootstrap, "orders", "ca")

    running = move.start()
    for topic in ("orders", *other_topics):
        move.link.wait_same(topic)
    move.promote("orders", *other_topics)
    running.kill()
    return move


def _check_returned(move: Move, topic: str) -> None:
    returned = without_offsets(committed(move.source, topic))
    expected = without_offsets(committed(move.destination.bootstrap, topic))

    move.case.same(f"Kafka has each record of {topic} once", len(returned), len(expected))
    changed = [pair for pair in zip(returned, expected, strict=False) if pair[0] != pair[1]]
    move.case.same("with the same partition, key, value, headers and timestamp", changed[:1], [])


def _counts(said: dict[str, list[dict[str, object]]]) -> dict[object, object]:
    return {entry["topic"]: entry["records"] for entry in said["topics"]}


def _end(kafka: Source, topic: str) -> int:
    """The high watermark of partition 0."""
    with closing(consumer(kafka.bootstrap, {"isolation.level": "read_uncommitted"})) as reader:
        return int(reader.get_watermark_offsets(TopicPartition(topic, 0), WITHIN)[1])
