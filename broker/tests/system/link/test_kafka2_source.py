"""Kafka 2.8 with ZooKeeper is the oldest source that a link supports."""

import pytest
from confluent_kafka import TopicCollection, Uuid
from confluent_kafka.admin import AdminClient

import linked
from linked import WITHIN, create
from system.backup.case import Case

from .cutover.move import Move
from .cutover.records import Record, committed, send, without_offsets
from .cutover.sources import Kafka2

NO_TOPIC_ID = str(Uuid(0, 0))

pytestmark = [pytest.mark.long, pytest.mark.needs("java", "mvn"), pytest.mark.timeout(900)]


def test_there_and_back(case: Case) -> None:
    source = Kafka2(case).start().bootstrap
    move = Move(case, source)
    destination = move.destination.bootstrap
    topics = ["ledger", "orders", "table"]

    create(source, "ledger", 1)
    create(source, "orders", 3)
    create(source, "table", 1, "cleanup.policy=compact")
    for codec in linked.CODECS:
        move.write("orders", 100, {"compression.type": codec})
    move.write("table", 50)
    linked.transact(source, "ledger", "caca")
    linked.commit(source, "billing", "orders", 20)

    preview = move.succeed("run", "--dry-run")
    case.same("a dry run lists the topics and the group", (len(preview["topics"]), preview["groups"]), (3, ["billing"]))

    running = move.start()
    case.same("the link copies all committed records", [move.link.wait_same(it) for it in topics], [20, 500, 50])
    move.wait_position("billing", "orders", 20)
    verified = move.verify()
    case.same("`verify` has compared all topics", sorted(verified["topics"]), topics)
    case.same("and the group", verified["groups"], ["billing"])

    linked.commit(source, "billing", "orders", 25)
    case.same("`promote` has no warning", move.promote(*topics), [])
    case.same("the group has its last offset", move.destination.position("billing", "orders"), (25, "note"))
    running.kill()

    linked.write(destination, "orders", 30)
    linked.transact(destination, "ledger", "ac")
    linked.commit(destination, "audit", "ledger", committed(destination, "ledger")[25].offset)
    move.succeed("copy-back")

    for topic in topics:
        returned = without_offsets(committed(source, topic))
        case.same(f"Kafka has all records of {topic}", returned, without_offsets(committed(destination, topic)))
    position = linked.position(source, "audit", "ledger")[0]
    case.same("a group continues at the same record", position, committed(source, "ledger")[25].offset)


def test_gained_topic_ids(case: Case) -> None:
    kafka = Kafka2(case, protocol="2.7")
    source = kafka.start().bootstrap
    move = Move(case, source)
    create(source, "orders", 1)
    move.write("orders", 10)
    case.same("with protocol 2.7, the topic has no id", _topic_id(source, "orders"), NO_TOPIC_ID)

    running = move.start()
    move.link.wait_same("orders")

    kafka.process.terminate(WITHIN)
    kafka.use_protocol("2.8")
    kafka.start()
    move.write("orders", 10)
    case.check("with protocol 2.8, the topic has an id", _topic_id(source, "orders") != NO_TOPIC_ID)

    # The link copies a new topic only after it has seen the source's new metadata.
    create(source, "later", 1)
    move.write("later", 1)
    move.link.wait_same("later")
    case.same("the copy has not stopped", move.link.status()["orders"]["stopped"], [])
    case.same("the link continues", move.link.wait_same("orders"), 20)

    running.kill()
    move.write("orders", 10)
    move.start()
    case.same("so does a new link", move.link.wait_same("orders"), 30)
    move.verify()
    move.promote("later", "orders")


def test_old_format(case: Case) -> None:
    kafka = Kafka2(case).start()
    move = Move(case, kafka.bootstrap)
    create(kafka.bootstrap, "_schemas", 1, "cleanup.policy=compact", "message.format.version=0.10.2")
    send(kafka.bootstrap, "_schemas", [Record(b"ancient", b"first")], {"enable.idempotence": False})

    # A broker loads changed configs in the background, but certainly at its start.
    kafka.command("topic", "alter", "_schemas", "--config", "message.format.version=2.8")
    kafka.process.terminate(WITHIN)
    kafka.start()
    move.write("_schemas", 50)

    blocked = move.succeed("run", "--dry-run")["blocked"]
    found = [(it["topic"], it["partition"], it["start"]) for it in blocked]
    case.same("a dry run predicts the stop, and the offset after it", found, [("_schemas", 0, 1)])

    running = move.start()
    cause = move.link.wait_stopped("_schemas")
    case.check("without --start, the partition stops at the old format", "0.11" in cause, cause)
    running.kill()

    start = ("--start", "_schemas=1")
    move.start(*start)
    move.wait_same_from("_schemas", 1)
    case.same("with --start, the new records are copied", len(move.destination.values("_schemas")), 50)

    differences = move.refuse("promote")
    case.check("`promote` names the topic", all("_schemas" in it["name"] for it in differences), differences)
    move.succeed("verify", *start)
    case.same("--start accepts the record that is left out", move.succeed("promote", *start)["promoted"], ["_schemas"])


def _topic_id(bootstrap: str, topic: str) -> str:
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    return str(admin.describe_topics(TopicCollection([topic]))[topic].result(WITHIN).topic_id)
