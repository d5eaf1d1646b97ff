"""Fetch, ListOffsets, OffsetForLeaderEpoch and DeleteRecords."""

from ..batches import GZIP, T, batch
from ..script import Script
from .requests import (
    EARLIEST,
    EARLIEST_LOCAL,
    LATEST,
    LATEST_TIERED,
    MAX_TIMESTAMP,
    delete_records,
    delete_topics,
    fetch,
    list_offsets,
    produce,
)

# The cases that do not look at single records.
BATCHES = {"hiding": ["*.Content[*"]}


def fill(s: Script, topic: str) -> None:
    """Partition 0 gets the offsets 0 to 5, in a plain and a compressed batch. Partition 1 stays empty."""
    s.create_topic(topic, 2)
    s.call("Produce", **produce(topic, batch((T + 10, T + 50, T + 20))))
    s.call(
        "Produce", **produce(topic, batch((T + 60, T + 90, T + 70), attributes=GZIP))
    )


def epoch(s: Script, topic: str) -> int:
    return s.call("Metadata", Topics=[{"Name": topic}])["Topics"][0]["Partitions"][0][
        "LeaderEpoch"
    ]


def fetching(s: Script) -> None:
    fill(s, "read")
    s.ask("Fetch", "all records", **fetch(s, "read"))
    for title, request in {
        "inside a batch": fetch(s, "read", 4),
        "at the end": fetch(s, "read", 6),
        "after the end": fetch(s, "read", 7),
        "a negative offset": fetch(s, "read", -1),
        "an empty partition": fetch(s, "read", partitions=(1,)),
        "unknown partitions": fetch(s, "read", partitions=(7, -1)),
        "a repeated partition": fetch(s, "read", 4, partitions=(0, 0)),
        "no partitions": fetch(s, "read", partitions=()),
        "no topics": {},
        "an unknown topic": fetch(s, "nope"),
        "a partition limit of 0": fetch(s, "read", PartitionMaxBytes=0),
        "a negative partition limit": fetch(s, "read", PartitionMaxBytes=-1),
        "a response limit of 0": fetch(s, "read") | {"MaxBytes": 0},
        "read committed": fetch(s, "read", 4) | {"IsolationLevel": 1},
        "a wait that ends": fetch(s, "read", 6) | {"MinBytes": 1, "MaxWaitMs": 10},
        "a negative wait": fetch(s, "read", 6) | {"MinBytes": 1, "MaxWaitMs": -1},
        # The connection times out if the broker waits.
        "no wait with min_bytes=0": fetch(s, "read", 6)
        | {"MinBytes": 0, "MaxWaitMs": 600_000},
        "no wait after an error": fetch(s, "read", 7)
        | {"MinBytes": 1, "MaxWaitMs": 600_000},
    }.items():
        s.ask("Fetch", title, **BATCHES, **request)
    current = epoch(s, "read")
    for title, request in {
        "the current epoch": fetch(s, "read", 6, CurrentLeaderEpoch=current),
        "a future epoch": fetch(s, "read", 6, CurrentLeaderEpoch=current + 1),
        "the last fetched epoch": fetch(s, "read", 6, LastFetchedEpoch=current),
        "a log that has diverged": fetch(s, "read", 9, LastFetchedEpoch=current),
        "a new session": fetch(s, "read", 6) | {"SessionEpoch": 0},
        "an unknown session": fetch(s, "read", 6)
        | {"SessionId": 77, "SessionEpoch": 1},
        "the end of an unknown session": fetch(s, "read", 6)
        | {"SessionId": 77, "SessionEpoch": -1},
        "an epoch without a session": fetch(s, "read", 6) | {"SessionEpoch": 1},
        "a rack": fetch(s, "read", 6) | {"RackId": "here"},
    }.items():
        s.ask("Fetch", title, since=12, **request)
    s.create_topic("read-gone")
    s.call("DeleteTopics", **delete_topics("read-gone"))
    s.ask("Fetch", "a deleted topic", **fetch(s, "read-gone"))


def sessions(s: Script) -> None:
    topic = "read-session"
    fill(s, topic)

    def forgetting(*partitions: int) -> dict:
        return {"ForgottenTopicsData": [{"Topic": topic, "TopicId": s.ids[topic], "Partitions": list(partitions)}]}

    def ask(title: str, session: int, number: int, request: dict) -> int:
        fields = request | {"SessionId": session, "SessionEpoch": number}
        return s.ask("Fetch", f"session: {title}", since=12, **BATCHES, **fields).get("SessionId", 0)

    session = ask("the first request", 0, 0, fetch(s, topic, 6))
    ask("no news", session, 1, {})
    ask("a further partition", session, 2, fetch(s, topic, partitions=(1,)))
    s.call("Produce", **produce(topic))
    ask("new records", session, 3, {})
    ask("the same offset again", session, 4, {})
    ask("a repeated epoch", session, 4, {})
    ask("an offset out of range", session, 5, fetch(s, topic, 99))
    ask("the error again", session, 6, {})
    ask("the error is over", session, 7, fetch(s, topic, 3))
    ask("an unknown partition", session, 8, fetch(s, topic, partitions=(7,)) | forgetting(0))
    ask("the last partitions are forgotten", session, 9, forgetting(1, 7))
    ask("after its end", session, 10, {})
    session = ask("another one", 0, 0, fetch(s, topic, partitions=(1,)))
    ask("the final request", session, -1, fetch(s, topic, partitions=(1,)))
    ask("after the final request", session, 1, {})
    ask("no partitions", 0, 0, {})


def searching(s: Script) -> None:
    times = {
        "the end": LATEST,
        "the start": EARLIEST,
        "time 0": 0,
        "an unknown negative time": -99,
    }
    times |= {f"T+{later}": T + later for later in (10, 20, 51, 70, 91)}
    for title, timestamp in times.items():
        s.ask("ListOffsets", title, **list_offsets("read", timestamp, (0, 1)))
    s.ask(
        "ListOffsets",
        "the largest timestamp",
        **list_offsets("read", MAX_TIMESTAMP, (0, 1)),
    )
    s.ask(
        "ListOffsets", "the local start", **list_offsets("read", EARLIEST_LOCAL, (0, 1))
    )
    s.ask("ListOffsets", "the last tiered offset", **list_offsets("read", LATEST_TIERED, (0, 1)))
    s.ask("ListOffsets", "unknown partitions", **list_offsets("read", LATEST, (7, -1)))
    s.ask("ListOffsets", "a repeated partition", **list_offsets("read", LATEST, (0, 0)))
    s.ask("ListOffsets", "an unknown topic", **list_offsets("nope"))
    s.ask("ListOffsets", "an invalid topic", **list_offsets("a b"))
    s.ask("ListOffsets", "no topics", ReplicaId=-1)
    s.ask(
        "ListOffsets",
        "read committed",
        since=2,
        IsolationLevel=1,
        **list_offsets("read"),
    )
    s.ask("ListOffsets", "replica id 0", **list_offsets("read") | {"ReplicaId": 0})
    s.ask(
        "ListOffsets",
        "a future epoch",
        since=4,
        **list_offsets("read", CurrentLeaderEpoch=epoch(s, "read") + 1),
    )


def epochs(s: Script) -> None:
    current = epoch(s, "read")
    for title, topic, partition in [
        ("the current epoch", "read", {"LeaderEpoch": current}),
        ("an empty partition", "read", {"Partition": 1, "LeaderEpoch": current}),
        ("a future epoch", "read", {"LeaderEpoch": current + 1}),
        ("a negative epoch", "read", {"LeaderEpoch": -1}),
        (
            "a future current epoch",
            "read",
            {"LeaderEpoch": current, "CurrentLeaderEpoch": current + 1},
        ),
        ("an unknown partition", "read", {"Partition": 7}),
        ("an unknown topic", "nope", {}),
    ]:
        s.ask(
            "OffsetForLeaderEpoch",
            title,
            ReplicaId=-1,
            Topics=[{"Topic": topic, "Partitions": [partition]}],
        )
    s.ask("OffsetForLeaderEpoch", "no topics", ReplicaId=-1)


def epoch_zero(s: Script) -> None:
    """Go clients send the leader epoch 0 if a program leaves the field unset."""
    s.ask("Fetch", "the current epoch 0", since=9, **fetch(s, "read", 6, CurrentLeaderEpoch=0))
    s.ask("Fetch", "the last fetched epoch 0", since=12, **fetch(s, "read", 6, LastFetchedEpoch=0))
    s.ask("ListOffsets", "the current epoch 0", since=4, **list_offsets("read", CurrentLeaderEpoch=0))

    for title, partition in {
        "the epoch 0": {"LeaderEpoch": 0},
        "the epoch 0 of an empty partition": {"Partition": 1, "LeaderEpoch": 0},
        "the current epoch 0": {"LeaderEpoch": 0, "CurrentLeaderEpoch": 0},
    }.items():
        s.ask("OffsetForLeaderEpoch", title, ReplicaId=-1, Topics=[{"Topic": "read", "Partitions": [partition]}])


def deleting(s: Script) -> None:
    fill(s, "trim")
    s.ask("DeleteRecords", "inside a batch", **delete_records("trim", 2))
    s.ask("DeleteRecords", "before the start", **delete_records("trim", 1))
    s.ask("DeleteRecords", "after the end", **delete_records("trim", 7))
    s.ask("DeleteRecords", "a negative offset", **delete_records("trim", -2))
    s.ask(
        "DeleteRecords", "an empty partition", **delete_records("trim", 0, partition=1)
    )
    s.ask(
        "DeleteRecords",
        "an unknown partition",
        **delete_records("trim", 0, partition=7),
    )
    s.ask("DeleteRecords", "an unknown topic", **delete_records("nope", 0))
    s.ask("DeleteRecords", "no topics")
    s.ask("Fetch", "a deleted offset", **fetch(s, "trim", 1))
    s.ask("Fetch", "the new start", **BATCHES, **fetch(s, "trim", 2))
    for title, timestamp in {
        "the start": EARLIEST,
        "time 0": 0,
        "a deleted time": T + 30,
    }.items():
        s.ask(
            "ListOffsets",
            f"{title} after DeleteRecords",
            **list_offsets("trim", timestamp),
        )
    s.ask("DeleteRecords", "up to the end", **delete_records("trim", -1))
    for title, timestamp in {
        "the start": EARLIEST,
        "time 0": 0,
        "the largest timestamp": MAX_TIMESTAMP,
    }.items():
        s.ask(
            "ListOffsets",
            f"{title} when all is deleted",
            since=7,
            **list_offsets("trim", timestamp),
        )
    s.ask("Produce", "after DeleteRecords", **produce("trim"))
    for policy in ("compact", "compact,delete"):
        topic = policy.replace(",", "-")
        s.create_topic(topic, 1, {"cleanup.policy": policy})
        s.call("Produce", **produce(topic))
        s.ask("DeleteRecords", f"cleanup.policy={policy}", **delete_records(topic, 1))


SCENARIOS = [fetching, sessions, searching, epochs, epoch_zero, deleting]
