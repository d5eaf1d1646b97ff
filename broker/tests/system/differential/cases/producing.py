"""Produce, InitProducerId and DescribeProducers."""

from ..batches import CONTROL, GZIP, HOUR, LOG_APPEND_TIME, TRANSACTIONAL, T, batch
from ..script import Script
from .requests import delete_topics, fetch, list_offsets, produce

THREE = (T, T + 20, T + 10)


def requests(s: Script) -> None:
    s.create_topic("write", 2)
    s.ask("Produce", "a record", **produce("write"))
    s.ask("Produce", "acks=1", **produce("write") | {"Acks": 1})
    s.ask("Produce", "invalid acks", **produce("write") | {"Acks": 2})
    s.ask("Produce", "no topics", **produce("write") | {"TopicData": []})
    s.ask(
        "Produce",
        "no partitions",
        **produce("write") | {"TopicData": [{"Name": "write"}]},
    )
    s.ask("Produce", "an unknown topic", **produce("nope"))
    s.ask("Produce", "an invalid topic", **produce("a b"))
    s.ask("Produce", "an unknown partition", **produce("write", partition=7))
    s.ask("Produce", "a negative partition", **produce("write", partition=-1))
    s.ask(
        "Produce", "an empty transactional id", TransactionalId="", **produce("write")
    )
    s.ask(
        "Produce",
        "a transactional id without a transaction",
        TransactionalId="tx",
        **produce("write"),
    )
    s.ask(
        "Produce",
        "a version that is listed but not served",
        version=0,
        **produce("write"),
    )
    twice = produce("write", partition=1)
    s.ask(
        "Produce",
        "a repeated partition",
        **twice | {"TopicData": twice["TopicData"] * 2},
    )
    s.connection.send("Produce", s.version("Produce"), produce("write") | {"Acks": 0})
    s.ask("Produce", "after acks=0", **produce("write"))


def batches(s: Script) -> None:
    good = batch()
    cases = {
        "empty records": b"",
        "a batch without records": batch(()),
        "a null key and value": batch(key=None, value=None),
        "two batches": good + good,
        "a cut-off batch": good[:-1],
        "bytes after the batch": good + b"\0",
        "a wrong CRC": good[:-1] + b"\1",
        "an old magic byte": good[:16] + b"\1" + good[17:],
        "a base offset": (5).to_bytes(8, "big") + good[8:],
        "a count that is too high": batch(count=2),
        "a count that is too low": batch(THREE, count=2),
        "wrong offset deltas": batch(THREE, deltas=(0, 5, 2)),
        "wrong offset deltas, compressed": batch(
            THREE, deltas=(0, 5, 2), attributes=GZIP
        ),
        "gzip": batch(THREE, attributes=GZIP),
        "an unknown codec": batch(attributes=7),
        "the control flag": batch(attributes=CONTROL),
        "the transactional flag": batch(attributes=TRANSACTIONAL, producer=(77, 0, 0)),
        "the LogAppendTime flag": batch(attributes=LOG_APPEND_TIME),
        "a producer with epoch -1": batch(producer=(77, -1, 0)),
        "a producer with sequence -1": batch(producer=(77, 0, -1)),
        "no timestamp": batch((-1,)),
        "a largest timestamp that is too low": batch(THREE, max_timestamp=T),
        "a largest timestamp that is too high": batch(
            THREE, max_timestamp=T + 99, attributes=GZIP
        ),
        "a timestamp in the future": batch((T, T + 26 * HOUR), max_timestamp=T),
    }
    s.create_topic("batches", len(cases))
    for partition, (title, records) in enumerate(cases.items()):
        s.ask("Produce", title, **produce("batches", records, partition))
        if s.highest:
            stored = fetch(s, "batches", partitions=(partition,))
            s.ask(
                "Fetch",
                f"after {title}",
                only=["*.Records[*"],
                ignoring=["LeaderEpoch"],
                **stored,
            )


def topic_configs(s: Script) -> None:
    for number, (title, configs, records) in enumerate(
        [
            (
                "more than max.message.bytes",
                {"max.message.bytes": "100"},
                batch(value=b"v" * 100),
            ),
            (
                "LogAppendTime",
                {"message.timestamp.type": "LogAppendTime"},
                batch(THREE),
            ),
            (
                "a null key in a compacted topic",
                {"cleanup.policy": "compact"},
                batch(key=None),
            ),
            ("compression.type=gzip", {"compression.type": "gzip"}, batch(THREE)),
            (
                "a timestamp that is too old",
                {"message.timestamp.before.max.ms": "1000"},
                batch(),
            ),
            (
                "an allowed future",
                {"message.timestamp.after.max.ms": str(9 * HOUR)},
                batch((T + 26 * HOUR,)),
            ),
        ]
    ):
        s.create_topic(f"write-{number}", 1, configs)
        s.ask("Produce", title, **produce(f"write-{number}", records))
        s.ask(
            "Fetch",
            f"after {title}",
            only=["*.Records[*"],
            **fetch(s, f"write-{number}"),
        )


def producer_ids(s: Script) -> None:
    s.wait(
        "InitProducerId",
        lambda response: not response["ErrorCode"],
        TransactionalId=None,
    )
    first = s.ask("InitProducerId", "an idempotent producer", TransactionalId=None)[
        "ProducerId"
    ]
    s.ask(
        "InitProducerId",
        "a producer with an id",
        since=3,
        TransactionalId=None,
        ProducerId=first,
        ProducerEpoch=0,
    )
    s.ask(
        "InitProducerId",
        "an id without an epoch",
        since=3,
        TransactionalId=None,
        ProducerId=first,
    )
    s.ask(
        "InitProducerId",
        "an empty transactional id",
        TransactionalId="",
        TransactionTimeoutMs=1000,
    )


def idempotence(s: Script) -> None:
    s.create_topic("once-only")
    producer = s.call("InitProducerId", TransactionalId=None)["ProducerId"]

    def send(title: str, epoch: int, sequence: int) -> None:
        s.ask(
            "Produce",
            title,
            **produce("once-only", batch(THREE, producer=(producer, epoch, sequence))),
        )

    send("the first sequence", 0, 0)
    send("the next sequence", 0, 3)
    send("a repeated batch", 0, 0)
    send("an overlapping batch", 0, 4)
    send("a gap in the sequence", 0, 99)
    send("a new epoch that does not start at 0", 1, 6)
    send("a new epoch", 1, 0)
    send("an old epoch", 0, 6)
    s.ask("ListOffsets", "after an idempotent producer", **list_offsets("once-only"))
    for title, topic, partitions in [
        ("a producer", "once-only", [0]),
        ("no producers", "write", [0]),
        ("unknown partitions", "write", [7, -1]),
        ("an unknown topic", "nope", [0]),
        ("an invalid topic", "a b", [0]),
        ("no partitions", "write", []),
    ]:
        s.ask(
            "DescribeProducers",
            title,
            Topics=[{"Name": topic, "PartitionIndexes": partitions}],
        )
    s.call("DeleteTopics", **delete_topics("once-only"))
    s.create_topic("once-only")
    send("a producer whose topic was created again", 1, 3)


SCENARIOS = [requests, batches, topic_configs, producer_ids, idempotence]
