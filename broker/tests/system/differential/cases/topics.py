"""Metadata, CreateTopics, CreatePartitions and DeleteTopics."""

from ..codec import NO_ID, Message
from ..script import TIMEOUT_MS, UNKNOWN_ID, Script
from .requests import delete_topics, metadata, new_topic


def describe(s: Script) -> None:
    s.create_topic("meta", 2)
    s.ask("Metadata", "a topic", **metadata("meta"))
    s.ask("Metadata", "an empty list", Topics=[])
    s.ask("Metadata", "a null list", since=1, Topics=None)
    s.ask("Metadata", "a repeated topic", **metadata("meta", "meta"))
    s.ask("Metadata", "an unknown topic", since=4, **metadata("nope"))
    s.ask(
        "Metadata", "invalid names", **metadata("", ".", "a b", "x" * 250, create=True)
    )
    s.ask("Metadata", "invalid names, without creation", since=4, **metadata("", "a b"))
    s.ask(
        "Metadata",
        "a topic that is created on first use",
        **metadata("first-use", create=True),
    )
    operations = {
        "IncludeTopicAuthorizedOperations": True,
        "IncludeClusterAuthorizedOperations": True,
    }
    s.ask(
        "Metadata",
        "authorized operations",
        since=8,
        **metadata("meta", "nope"),
        **operations,
    )
    s.ask(
        "Metadata",
        "authorized operations on the cluster",
        version=10,
        **metadata("meta"),
        **operations,
    )
    for title, topics in {
        "by id, with a null name": [{"TopicId": s.ids["meta"], "Name": None}],
        "by id, with an empty name": [{"TopicId": s.ids["meta"], "Name": ""}],
        "by id, with another name": [{"TopicId": s.ids["meta"], "Name": "nope"}],
        "by a repeated id": [{"TopicId": s.ids["meta"], "Name": None}] * 2,
        "by an unknown id": [{"TopicId": UNKNOWN_ID, "Name": ""}],
        "by id and by name": [
            {"TopicId": s.ids["meta"], "Name": None},
            {"Name": "first-use"},
        ],
        "neither id nor name": [{"TopicId": NO_ID, "Name": None}],
    }.items():
        s.ask("Metadata", title, since=12, Topics=topics, AllowAutoTopicCreation=False)


def assigned(
    name: str, *replicas: tuple[int, list[int]], partitions: int = -1
) -> Message:
    assignments = [
        {"PartitionIndex": index, "BrokerIds": brokers} for index, brokers in replicas
    ]
    return new_topic(name, partitions, -1, Assignments=assignments)


def create(s: Script) -> None:
    for title, topics in {
        "a topic": [new_topic("new", 2)],
        "an existing topic": [new_topic("new", 2)],
        "the defaults": [new_topic("new-default", -1, -1)],
        "no topics": [],
        "a repeated topic": [new_topic("twice"), new_topic("twice"), new_topic("once")],
        "invalid names": [
            new_topic(name) for name in ("", ".", "..", "a b", "é", "x" * 250)
        ],
        "the longest name": [new_topic("x" * 249)],
        "a name that begins like an internal one": [new_topic("__mine")],
        "the name of the metadata log": [new_topic("__cluster_metadata")],
        "a name with a dot": [new_topic("a.b")],
        "a name that collides in metrics": [new_topic("a_b")],
        "invalid partition counts": [new_topic("zero", 0), new_topic("negative", -2)],
        "invalid replication factors": [
            new_topic("zero", 1, 0),
            new_topic("negative", 1, -2),
            new_topic("two", 1, 2),
        ],
        "an assignment": [assigned("placed", (1, [1]), (0, [1]))],
        "an assignment and a count": [assigned("bad", (0, [1]), partitions=1)],
        "an assignment with a gap": [assigned("bad", (0, [1]), (2, [1]))],
        "an assignment with a repeated partition": [
            assigned("bad", (0, [1]), (0, [1]))
        ],
        "an assignment with a repeated broker": [assigned("bad", (0, [1, 1]))],
        "an assignment with an unknown broker": [assigned("bad", (0, [9]))],
        "an assignment without brokers": [assigned("bad", (0, []))],
    }.items():
        s.ask("CreateTopics", title, hiding=["*.Configs[*"], Topics=topics)
    topics = [new_topic("dry", 3), new_topic("new"), new_topic("two", 1, 2)]
    s.ask(
        "CreateTopics",
        "validate only",
        hiding=["*.Configs[*"],
        Topics=topics,
        validateOnly=True,
    )
    s.wait_for_topic("placed", 2)
    s.ask(
        "Metadata",
        "after CreateTopics",
        since=4,
        **metadata("placed", "dry", "twice", "bad"),
    )


def add_partitions(s: Script) -> None:
    s.create_topic("grow")
    for title, name, count, brokers in [
        ("more", "grow", 2, None),
        ("as many", "grow", 2, None),
        ("fewer", "grow", 1, None),
        ("a negative count", "grow", -1, None),
        ("an unknown topic", "nope", 2, None),
        ("an invalid name", "a b", 2, None),
        ("an assignment", "grow", 3, [[1]]),
        ("an empty assignment", "grow", 9, []),
        ("too few assignments", "grow", 9, [[1]]),
        ("an unknown broker", "grow", 4, [[9]]),
        ("a repeated broker", "grow", 4, [[1, 1]]),
        ("no broker", "grow", 4, [[]]),
    ]:
        assignments = (
            None if brokers is None else [{"BrokerIds": ids} for ids in brokers]
        )
        topics = [{"Name": name, "Count": count, "Assignments": assignments}]
        s.ask("CreatePartitions", title, Topics=topics, TimeoutMs=TIMEOUT_MS)
    more = {"Name": "grow", "Count": 20, "Assignments": None}
    s.ask(
        "CreatePartitions",
        "validate only",
        Topics=[more],
        TimeoutMs=TIMEOUT_MS,
        ValidateOnly=True,
    )
    s.ask(
        "CreatePartitions",
        "a repeated topic",
        Topics=[more, more],
        TimeoutMs=TIMEOUT_MS,
    )
    s.ask("CreatePartitions", "no topics", TimeoutMs=TIMEOUT_MS)
    s.wait_for_topic("grow", 3)
    s.ask("Metadata", "after CreatePartitions", **metadata("grow"))


def delete(s: Script) -> None:
    for name in ("gone", "gone-by-id", "kept", "both"):
        s.create_topic(name)
    s.ask("DeleteTopics", "a topic", **delete_topics("gone"))
    s.ask("DeleteTopics", "a deleted topic", **delete_topics("gone"))
    s.ask("DeleteTopics", "invalid names", **delete_topics("", "a b"))
    s.ask("DeleteTopics", "a repeated topic", **delete_topics("kept", "kept"))
    s.ask("DeleteTopics", "no topics", **delete_topics())
    for title, topics in {
        "by id": [{"TopicId": s.ids["gone-by-id"]}],
        "by a deleted id": [{"TopicId": s.ids["gone-by-id"]}],
        "by a repeated id": [{"TopicId": s.ids["kept"]}] * 2,
        "id and name": [{"TopicId": s.ids["kept"], "Name": "kept"}],
        "neither id nor name": [{}],
        "once by id and once by name": [{"TopicId": s.ids["both"]}, {"Name": "both"}],
    }.items():
        s.ask("DeleteTopics", title, since=6, Topics=topics, TimeoutMs=TIMEOUT_MS)
    s.ask(
        "Metadata",
        "after DeleteTopics",
        since=4,
        **metadata("gone", "gone-by-id", "kept"),
    )
    s.ask(
        "Metadata",
        "by a deleted id",
        since=12,
        Topics=[{"TopicId": s.ids["gone"], "Name": None}],
    )


SCENARIOS = [describe, create, add_partitions, delete]
