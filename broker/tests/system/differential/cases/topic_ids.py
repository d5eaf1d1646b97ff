"""The versions that have topic ids instead of names, and DescribeTopicPartitions. Clients must authenticate by now."""

from typing import Any

from ..batches import batch
from ..codec import NO_ID, Message
from ..connection import Connection
from ..script import UNKNOWN_ID, Script
from .access import DESCRIBE, GROUP, PREFIXED, READ, TOPIC, TRANSACTIONAL_ID, WRITE, acl, credential
from .authentication import log_in
from .members import Consumer
from .requests import commit, delete_topics, fetch_offsets, produce
from .transactional import TEN_MINUTES, V2, Producer

BY_ID = {"Produce": 13, "OffsetCommit": 10, "OffsetFetch": 10, "TxnOffsetCommit": 6}
USER = "pager"


def with_ids(s: Script, value: Any) -> Any:
    """The same fields, in which each topic has its id too."""
    if isinstance(value, list):
        return [with_ids(s, element) for element in value]
    if not isinstance(value, dict):
        return value
    topic_id = {"TopicId": s.ids.get(value["Name"], UNKNOWN_ID)} if "Name" in value else {}
    return {name: with_ids(s, field) for name, field in value.items()} | topic_id


def ask(s: Script, api: str, title: str, request: Message, on: Connection | None = None) -> None:
    if api == "OffsetFetch":
        request = {"Groups": request["Groups"]}
    s.ask(api, title, version=BY_ID[api], on=on, **with_ids(s, request))


def prepare(s: Script) -> Connection:
    """The script goes on as the superuser. Returns the connection of a user who sees only the topics `page-*`."""
    s.connection = log_in(s, "the superuser", "root")
    for name, partitions in {"page-a": 3, "page-b": 2, "page-c": 1, "ids": 2, "ids-gone": 1}.items():
        s.create_topic(name, partitions)
    s.call("AlterUserScramCredentials", Upsertions=[credential(USER)])
    grants = [(TOPIC, "page-", DESCRIBE), (GROUP, "ids", READ), (TRANSACTIONAL_ID, "ids", WRITE)]
    acls = [acl(*grant, ResourcePatternType=PREFIXED, Principal=f"User:{USER}") for grant in grants]
    s.call("CreateAcls", Creations=acls)
    s.call("FindCoordinator", CoordinatorKeys=["ids"])
    s.wait("OffsetCommit", lambda it: not it["Topics"][0]["Partitions"][0]["ErrorCode"], **commit("ids", "ids-gone"))
    s.call("FindCoordinator", KeyType=1, CoordinatorKeys=["ids"])
    s.wait("InitProducerId", lambda it: not it["ErrorCode"], TransactionalId="ids", TransactionTimeoutMs=TEN_MINUTES)
    s.call("DeleteTopics", **delete_topics("ids-gone"))
    gone = s.ids["ids-gone"]
    s.create_topic("ids-gone")
    s.aliases[gone] = "id of a deleted topic"
    s.ids |= {"ids-gone": gone, "nil": NO_ID}
    return log_in(s, "a user who describes some topics", USER)


def pages(s: Script, user: Connection) -> None:
    def describe(title: str, *names: str, limit: int = 2000, at: tuple[str, int] | None = None) -> None:
        cursor = at and {"TopicName": at[0], "PartitionIndex": at[1]}
        topics = [{"Name": name} for name in names]
        s.ask("DescribeTopicPartitions", title, on=user, Topics=topics, ResponsePartitionLimit=limit, Cursor=cursor)

    describe("all topics")
    describe("all topics, from a topic that does not exist", at=("page-aa", 1))
    describe("a page that ends within a topic", "page-b", "page-a", limit=4)
    describe("a page that ends with a topic", "page-b", "page-a", limit=3)
    describe("a page that ends with the last topic", "page-b", "page-a", limit=5)
    describe("a page that ends before an unknown topic", "page-a", "page-nope", limit=3)
    describe("the next page", "page-a", "page-b", "page-c", at=("page-b", 1))
    describe("a cursor after the last partition", "page-a", "page-b", at=("page-a", 7))
    describe("a cursor for a topic that is not named", "page-a", at=("page-b", 0))
    describe("a negative cursor", "page-a", at=("page-a", -1))
    describe("a negative cursor for all topics", at=("page-a", -1))
    describe("a limit of 0", "page-a", limit=0)
    describe("a negative limit", "page-a", limit=-1)
    describe("a repeated topic", "page-c", "page-c")
    describe("an unknown and an invalid topic", "page-nope", "page- x")
    describe("topics without ACLs, before and after the page", "ids", "page-a", "unseen", limit=1)
    describe("a topic without ACLs before the cursor", "ids", "page-c", at=("page-c", 0))


def by_id(s: Script, user: Connection) -> None:
    for title, topic, partition, on in [
        ("a topic id", "ids", 0, None),
        ("a topic id and an unknown partition", "ids", 7, None),
        ("an unknown topic id", "nope", 0, None),
        ("the nil id", "nil", 0, None),
        ("the id of a topic that was created again", "ids-gone", 0, None),
        ("a topic id without ACLs", "ids", 0, user),
        ("a topic id with Describe", "page-a", 0, user),
        ("an unknown topic id without ACLs", "nope", 0, user),
    ]:
        ask(s, "Produce", title, produce(topic, batch(), partition), on)
        ask(s, "OffsetCommit", title, commit("ids", topic, 5, partition), on)
        ask(s, "OffsetFetch", title, fetch_offsets("ids", topic, (partition,)), on)
        producer = Producer(s, V2, "ids", topic=topic, on=on).init()
        ask(s, "TxnOffsetCommit", title, producer.offsets("ids-txn", 6, partition=partition), on)
        ask(s, "Produce", f"{title}, in a transaction", producer.records(), on)
        producer.end(True)
    ask(s, "OffsetFetch", "all topics, by id", fetch_offsets("ids", None))
    ask(s, "OffsetFetch", "all topics after a transaction, by id", fetch_offsets("ids-txn", None))
    ask(s, "OffsetFetch", "a group without ACLs, by id", fetch_offsets("unseen", "nope"), user)
    ask(s, "OffsetCommit", "a group without ACLs, by id", commit("unseen", "nope"), user)
    producer = Producer(s, V2, "ids", topic="ids").init()
    for title, group in [("an unknown group", "ids-nope"), ("a group without members", "ids")]:
        request = producer.offsets(group) | {"GenerationId": 1, "MemberId": "some"}
        ask(s, "TxnOffsetCommit", f"a generation of {title}", request)
    member = Consumer(s, "ids-consumer").join("ids").wait_for(2)
    for title, epoch in [("a member's epoch", member.epoch), ("a later member epoch", member.epoch + 7)]:
        request = producer.offsets("ids-consumer") | {"GenerationId": epoch, "MemberId": member.name}
        ask(s, "TxnOffsetCommit", title, request)
    both = commit("ids", "nope")["Topics"] + commit("ids", "ids", 9)["Topics"]
    ask(s, "OffsetCommit", "an unknown id beside a known one", {"GroupId": "ids", "Topics": both})
    both = produce("nope")["TopicData"] + produce("ids")["TopicData"]
    ask(s, "Produce", "an unknown id beside a known one", produce("ids") | {"TopicData": both})


def topic_ids(s: Script) -> None:
    if s.highest:
        user = prepare(s)
        pages(s, user)
        by_id(s, user)


SCENARIOS = [topic_ids]
