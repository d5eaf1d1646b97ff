"""`link copy-back` between Flotilla clusters: deleted keys, queues, restored topics, and what the command claims."""

from contextlib import closing

import pytest
from confluent_kafka import TopicPartition

import linked
from clients import consumer
from system.backup.case import Case

from .cutover.move import Move
from .cutover.records import Record, send
from .cutover.way_back import TABLE, check_deleted_keys, check_new_queue, cut_over, cut_over_table, erase, live_keys

pytestmark = pytest.mark.long


def test_deleted_keys(case: Case) -> None:
    check_deleted_keys(Move(case, case.spare().bootstrap))


def test_new_queue(case: Case) -> None:
    check_new_queue(Move(case, case.spare().bootstrap))


def test_trimmed_and_foreign_keys(case: Case) -> None:
    move = Move(case, case.spare().bootstrap)
    cut_over_table(move, b"trimmed", b"gone", b"kept")
    move.destination.command("topic", "alter", TABLE, "--yes", "--config=cleanup.policy=compact,delete")
    move.destination.command("topic", "trim", TABLE, "--to", 1, "--yes")
    send(move.source, TABLE, [Record(b"new", b"foreign")])
    erase(move, b"gone")

    differences = move.refuse("copy-back", "--accept", "foreign")
    case.same("the trimmed key is a difference", [it["accept"] for it in differences], [f"contents:{TABLE}"])

    done = move.link.command("copy-back", "--accept", "foreign", "--accept", "contents")
    case.check("the command admits the differences", "Accepted 2 differences" in done.stdout, done)
    case.check("and does not claim every record", "every record" not in done.stdout, done)
    case.same("only the deleted key is gone", live_keys(move.source), {b"trimmed", b"kept", b"foreign", b"busy"})


def test_scheduled_job_in_an_old_topic(case: Case) -> None:
    source = case.spare()
    move = Move(case, source.bootstrap)
    source.create("mail")
    move.destination.command("queue", "create", "mail")
    move.destination.command("queue", "send", "mail", "--delay", "7d", "reminder")

    said = str(move.refuse("copy-back"))
    case.check("the refusal names the remedy", "raise the topic's message.timestamp.after.max.ms" in said, said)

    source.command("topic", "alter", "mail", "--config=message.timestamp.after.max.ms=30d")
    move.succeed("copy-back")
    case.same("the remedy works", source.values("mail"), ["reminder"])


def test_restored_topic(case: Case) -> None:
    source = case.spare()
    destination = case.start()
    move = Move(case, source.bootstrap, destination)
    source.create("orders")
    linked.transact(source.bootstrap, "orders", "ca")
    cut_over(move, "orders")

    linked.transact(destination.bootstrap, "orders", "ac")
    destination.produce("orders", "unread")
    linked.commit(destination.bootstrap, "billing", "orders", destination.bounds("orders")[1] - 1)
    destination.wait_backed_up(2_000)
    destination.wait_backed_up(2_000)
    destination.delete("orders")
    case.restore(destination, "--topic", "orders")
    destination.produce("orders", "after the restore")

    for _ in range(2):
        move.succeed("copy-back")
        case.same("the source has each record once", source.values("orders"), destination.values("orders"))
        lag = source.bounds("orders")[1] - source.position("billing", "orders")[0]
        case.same("the group continues at the same record", lag, 2)


def test_redriven_letters(case: Case) -> None:
    source = case.spare()
    move = Move(case, source.bootstrap)
    destination = move.destination
    group = "mail.redrive.mail"
    for topic in ("dense", "sparse"):
        destination.create(topic)
        destination.produce(topic, "a", "b")
    linked.transact(destination.bootstrap, "sparse", "ac")

    destination.position(group, "dense")
    offsets = [TopicPartition("dense", 0, 0, "redriven=1+1"), TopicPartition("sparse", 0, 0, "redriven=12+1")]
    with closing(consumer(destination.bootstrap, {"group.id": group})) as client:
        client.commit(offsets=offsets, asynchronous=False)

    warnings = str(move.succeed("copy-back")["warnings"])
    case.same("equal offsets keep the list", source.position(group, "dense"), (0, "redriven=1+1"))
    case.check("shifted offsets hide no letter", not source.position(group, "sparse")[1])
    case.check("and the command warns", "dead letters of sparse/0" in warnings, warnings)
