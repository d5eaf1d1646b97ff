"""Transactions: their coordinator, their records and offsets, and the requests of operators.

Most scenarios run once for each protocol. A case that may change a transaction on one broker and not on the other has
a producer of its own.
"""

from collections.abc import Callable
from copy import copy

from kafka.errors import TransactionalIdNotFoundError

from ..batches import CONTROL, HOUR, TRANSACTIONAL, T, batch
from ..script import VERSIONS, Script
from .groups import OFFSETS, stable_group
from .requests import (
    EARLIEST,
    MAX_TIMESTAMP,
    commit,
    delete_offsets,
    delete_records,
    delete_topics,
    fetch,
    fetch_offsets,
    find_coordinator,
    join,
    list_offsets,
    metadata,
    produce,
)
from .transactional import V1, Producer, Protocol, protocols

STATE = "__transaction_state"
# The topic of producers whose records no case looks at.
SHARED = "txn"


def coordinators(s: Script) -> None:
    s.create_topic(SHARED, 2)
    s.wait(
        "FindCoordinator", lambda found: not found["Coordinators"][0]["ErrorCode"], KeyType=1, **find_coordinator("tx")
    )
    # One coordinator can be ready while Metadata still omits all partitions, because another partition has no leader.
    s.wait("Metadata", lambda found: found["Topics"][0]["Partitions"], **metadata(STATE))
    s.wait_for_topic(STATE, len(s.call("Metadata", **metadata(STATE))["Topics"][0]["Partitions"]))
    # Kafka lists without an error also before it has begun to load the topic.
    s.wait(
        "DescribeTransactions",
        lambda found: found["TransactionStates"][0]["ErrorCode"] == TransactionalIdNotFoundError.errno,
        TransactionalIds=["tx"],
    )
    s.wait("ListTransactions", lambda found: not found["ErrorCode"])
    s.ask("FindCoordinator", "a transactional id", since=1, KeyType=1, **find_coordinator("tx"))
    s.ask("FindCoordinator", "an empty transactional id", since=1, KeyType=1, **find_coordinator(""))
    s.ask("FindCoordinator", "a transactional id, with one key", version=1, KeyType=1, **find_coordinator("tx"))
    s.ask("Metadata", "the topic of transactions", only=[f"Topics[{STATE}]"], **metadata(STATE))
    s.ask("Produce", "the topic of transactions", **produce(STATE))
    s.ask("ListTransactions", "no transactional ids yet")


def listing(s: Script) -> None:
    empty, ongoing, committed, aborted = (
        Producer(s, protocols(s)[0], name, topic=SHARED).init() for name in ("empty", "ongoing", "committed", "aborted")
    )
    for producer in (ongoing, committed, aborted):
        producer.call("AddPartitionsToTxn", **producer.partitions((SHARED, 0), (SHARED, 1)))
    committed.end(True)
    aborted.end(False)
    for title, fields in {
        "all": {},
        "a state": {"StateFilters": ["Ongoing"]},
        "several states": {"StateFilters": ["Empty", "CompleteAbort", "Empty"]},
        "states that no id has": {"StateFilters": ["PrepareCommit", "PrepareAbort", "PrepareEpochFence", "Dead"]},
        "unknown states": {"StateFilters": ["nope", "ongoing", ""]},
        "a known and an unknown state": {"StateFilters": ["nope", "Ongoing"]},
        "producer ids": {"ProducerIdFilters": [empty.id, committed.id, -1]},
        "a state and a producer id": {"StateFilters": ["Ongoing"], "ProducerIdFilters": [empty.id]},
    }.items():
        s.ask("ListTransactions", title, **fields)
    for pattern in (f"{ongoing.name}|{empty.name[:-1]}.", ongoing.name[:-1], "", "["):
        s.ask("ListTransactions", f"the pattern '{pattern}'", since=2, TransactionalIdPattern=pattern)
    s.ask("ListTransactions", "longer than an hour", since=1, DurationFilter=HOUR)
    if s.highest:
        s.wait("ListTransactions", lambda found: found["TransactionStates"], StateFilters=["Ongoing"], DurationFilter=0)
    s.ask("ListTransactions", "open for any time", since=1, StateFilters=["Ongoing"], DurationFilter=0)
    for title, names in {
        "each state": [producer.name for producer in (empty, ongoing, committed, aborted)],
        "an unknown id": ["nope"],
        "an empty id": [""],
        "a repeated id": [empty.name] * 2,
        "no ids": [],
    }.items():
        empty.ask("DescribeTransactions", title, TransactionalIds=names)
    ongoing.end(False)


def initializing(s: Script) -> None:
    protocol = protocols(s)[-1]
    for title, name, timeout in [
        ("a timeout of 0", "timeout-0", 0),
        ("a negative timeout", "timeout-1", -1),
        ("a timeout of 15 minutes", "timeout-2", HOUR // 4),
        ("a timeout of an hour", "timeout-3", HOUR),
        ("a timeout above an hour", "timeout-4", HOUR + 1),
        ("a transactional id of 1,024 bytes", "t" * 1024, 1000),
        ("a longer transactional id", "t" * 1025, 1000),
    ]:
        s.ask("InitProducerId", title, TransactionalId=name, TransactionTimeoutMs=timeout)
    producer = Producer(s, protocol, "init", topic=SHARED).init("a new transactional id")
    producer.init("a known transactional id", timeout=5000)
    producer.describe("after another timeout")
    if not s.highest:
        return
    for title, fields in [
        ("the current epoch", {"ProducerEpoch": 1}),
        ("the same request again", {"ProducerEpoch": 1}),
        ("an older epoch", {"ProducerEpoch": 0}),
        ("a future epoch", {"ProducerEpoch": 9}),
        ("another producer id", {"ProducerId": producer.id + 1_000_000, "ProducerEpoch": 2}),
        ("a producer id without an epoch", {}),
        ("an epoch without a producer id", {"ProducerId": -1, "ProducerEpoch": 2}),
        ("a new instance", {"ProducerId": -1}),
        ("the epoch before a new instance", {"ProducerEpoch": 2}),
    ]:
        producer.init(title, **{"ProducerId": producer.id} | fields)
    Producer(s, protocol, "forgotten", topic=SHARED).init(
        "an epoch for an unknown id", ProducerId=producer.id + 1_000_000, ProducerEpoch=5
    )


def committing(s: Script, protocol: Protocol) -> None:
    producer = Producer(s, protocol, "commit").init()
    producer.write("the first record")
    producer.write("the second record")
    producer.ask("Produce", "a repeated transactional batch", ignoring=["LogAppendTimeMs"], **producer.records(0))
    producer.describe("an open transaction")
    producer.describe_producers("an open transaction")
    producer.read("an open transaction", hiding=[])
    producer.ask("Fetch", "an open transaction, uncommitted", **fetch(s, producer.topic))
    request = producer.end(True, "a commit")
    producer.ask("EndTxn", "a repeated commit", **request)
    producer.ask("EndTxn", "an abort after the commit", **request | {"Committed": False})
    producer.describe("a committed transaction")
    producer.describe_producers("a committed transaction")
    producer.read("a committed transaction", hiding=[])
    producer.write("the second transaction")
    request = producer.end(False, "an abort")
    producer.ask("EndTxn", "a repeated abort", **request)
    producer.ask("EndTxn", "a commit after the abort", **request | {"Committed": True})
    producer.describe("an aborted transaction")
    producer.read("an aborted transaction", 3, hiding=[])


def ending_nothing(s: Script, protocol: Protocol) -> None:
    for before, last in {"InitProducerId": None, "a commit": True, "an abort": False}.items():
        for verb, committed in {"commit": True, "abort": False}.items():
            producer = Producer(s, protocol, f"nothing-{last}-{verb}", topic=SHARED).init()
            if last is not None:
                producer.call("AddPartitionsToTxn", **producer.partitions((SHARED, 0)))
                producer.end(last)
            request = producer.end(committed, f"nothing to {verb} after {before}")
            producer.ask("EndTxn", f"nothing to {verb} after {before}, repeated", **request)
            producer.describe(f"nothing to {verb} after {before}")


def adding(s: Script) -> None:
    producer = Producer(s, protocols(s)[0], "add").init()
    for title, partitions in {
        "an unknown topic": [(producer.topic, 0), ("nope", 0)],
        "unknown partitions": [(producer.topic, 0), (producer.topic, 7), (producer.topic, -1)],
        "an invalid topic": [("a b", 0)],
    }.items():
        producer.ask("AddPartitionsToTxn", title, **producer.partitions(*partitions))
    producer.describe("after refused partitions")
    producer.ask("AddPartitionsToTxn", "a repeated partition", **producer.partitions((SHARED, 0), (SHARED, 0)))
    producer.ask("AddPartitionsToTxn", "no partitions", **producer.partitions())
    producer.ask("Produce", "another partition than was added", **producer.records())
    producer.ask("AddPartitionsToTxn", "one more partition", **producer.partitions((SHARED, 0), (producer.topic, 0)))
    producer.ask("AddOffsetsToTxn", "a group", GroupId="a", **producer.identity)
    producer.ask("AddOffsetsToTxn", "the same group", GroupId="a", **producer.identity)
    producer.ask("TxnOffsetCommit", "another group than was added", **producer.offsets("b"))
    producer.describe("partitions and a group")
    producer.end(True, "a transaction without records")
    producer.read("a transaction without records")
    odd = Producer(s, protocols(s)[0], "add-odd", topic=SHARED).init()
    odd.ask("AddPartitionsToTxn", "an internal topic", **odd.partitions((OFFSETS, 0)))
    odd.ask("AddOffsetsToTxn", "an empty group id", GroupId="", **odd.identity)
    odd.end(False)


def strangers(s: Script, protocol: Protocol) -> None:
    """Requests whose producer is not the one that has the transactional id."""
    producer = Producer(s, protocol, "known").init()
    for title, changes in {
        "an unknown transactional id": {"name": "nope"},
        "an empty id of a transaction": {"name": ""},
        "the producer id of another": {"id": producer.id + 1_000_000},
        "an epoch of the future": {"epoch": 9},
    }.items():
        stranger = copy(producer)
        vars(stranger).update(changes)
        for api, request in stranger.requests("txn-group").items():
            if api != "InitProducerId":
                stranger.ask(api, title, **request)
    producer.describe("after the requests of strangers")


def wrong_batches(s: Script, protocol: Protocol) -> None:
    producer = Producer(s, protocol, "wrong").init()
    if not protocol.adds_implicitly:
        producer.ask("Produce", "a partition that was not added", **producer.records())
        producer.ask("TxnOffsetCommit", "a group that was not added", **producer.offsets("txn-group"))
    producer.write()
    for title, request in {
        "a transactional batch without a transactional id": producer.records(1) | {"TransactionalId": None},
        "a plain batch in a transaction": producer.records(1, attributes=0),
        "a plain batch in a transaction, without the id": producer.records(1, attributes=0) | {"TransactionalId": None},
        "a marker from a client": producer.records(1, attributes=TRANSACTIONAL | CONTROL),
        "a transactional batch for an unknown topic": producer.records(topic="nope"),
        "a transactional batch with acks=1": producer.records(1) | {"Acks": 1},
    }.items():
        producer.ask("Produce", title, **request)
    late = copy(producer)
    producer.end(False)
    late.ask("Produce", "a batch after the abort", **late.records(2))
    late.ask("Produce", "a repeated batch after the abort", ignoring=["LogAppendTimeMs"], **late.records(1))
    late.ask("TxnOffsetCommit", "offsets after the abort", **late.offsets("txn-group"))
    producer.describe("after late requests")
    producer.stable_end("after late requests")
    skipping = Producer(s, protocol, "skipping").init()
    skipping.call("AddPartitionsToTxn", **skipping.partitions((skipping.topic, 0)))
    skipping.ask("Produce", "a first transactional batch that does not start at 0", **skipping.records(5))
    skipping.end(False)


def fencing(s: Script, protocol: Protocol) -> None:
    old = Producer(s, protocol, "fenced").init()
    old.write()
    old.send_offset("txn-group", 5)
    new = copy(old)
    new.init("an open transaction")
    new.wait_for_markers("CompleteAbort", "Empty")
    if new.epoch == old.epoch:
        new.init()
    new.ask("DescribeTransactions", "after fencing", ignoring=["ProducerEpoch"], TransactionalIds=[new.name])
    new.read("after fencing", hiding=[])
    new.stable_offset("txn-group", "after fencing")
    for api, request in old.requests("txn-group").items():
        if api != "InitProducerId" or s.highest:
            old.ask(api, "a fenced producer", **request)
    old.ask("EndTxn", "an abort of a fenced producer", Committed=False, **old.identity)
    new.write("the new instance")
    new.end(True)
    # An instance that is fenced between two transactions: its partition has seen no higher epoch.
    idle = Producer(s, protocol, "idle").init()
    idle.write()
    ended = idle.end(True)
    copy(idle).init()
    idle.ask("EndTxn", "a repeated commit after a new instance", **ended)
    for api, request in idle.requests("txn-group").items():
        if api != "InitProducerId":
            idle.ask(api, "a producer that was fenced while idle", **request)


def recovering(s: Script, protocol: Protocol) -> None:
    """A producer asks for a new epoch by itself while its transaction is open (KIP-360)."""
    if not s.highest:
        return
    producer = Producer(s, protocol, "recover").init()
    producer.write()
    expected = {"ProducerId": producer.id, "ProducerEpoch": producer.epoch}
    copy(producer).init("the current epoch, with an open transaction", **expected)
    producer.wait_for_markers("CompleteAbort", "Empty")
    producer.init("the same request after the abort", **expected)
    producer.read("after a producer has asked for a new epoch")
    successor = copy(producer).init()
    successor.write()
    stale = {"ProducerId": producer.id, "ProducerEpoch": producer.epoch}
    producer.init("a fenced epoch, during the transaction of the new instance", **stale)
    successor.wait_for_markers()
    successor.ask("EndTxn", "after a fenced producer has asked for an epoch", Committed=True, **successor.identity)
    successor.wait_for_markers()


def timing_out(s: Script, protocol: Protocol) -> None:
    writing, aborting, starting = (
        Producer(s, protocol, f"slow-{number}", topic=SHARED).init(timeout=1) for number in range(3)
    )
    for producer in (writing, aborting, starting):
        # No record, because it could come before or after the abort.
        producer.call("AddPartitionsToTxn", **producer.partitions((SHARED, 0)))
        producer.wait_for_markers("CompleteAbort")
    for api, request in writing.requests("txn-group").items():
        if api != "InitProducerId":
            writing.ask(api, "after a timeout", **request)
    aborting.end(False, "an abort after a timeout")
    aborting.describe("a timeout")
    starting.init("after a timeout", ProducerId=starting.id, ProducerEpoch=starting.epoch)


def versions(s: Script) -> None:
    """The errors that depend on the version, in each version."""
    if not s.highest:
        return
    fenced = Producer(s, V1, "versions").init()
    current = copy(fenced).init()
    current.init()
    for api, request in fenced.requests("txn-group").items():
        lowest = {"Produce": 9, "InitProducerId": 3}.get(api, 0)
        for version in range(lowest, VERSIONS[api][1] + 1):
            s.ask(api, "an old epoch, in each version", version=version, **request)
    for api, each in {"Produce": (10, 11), "TxnOffsetCommit": (3, 4)}.items():
        for version in each:
            s.ask(api, "not added, in each version", version=version, **current.requests("txn-group")[api])
    # Flink ends a transaction of V2 again with an older version, after it was restored.
    restored = Producer(s, protocols(s)[-1], "restored", topic=fenced.topic).init()
    restored.write()
    restored.ask("EndTxn", "a commit that is repeated in an older version", version=4, **restored.end(True))
    restored.write()
    restored.ask("EndTxn", "a commit in an older version", version=4, Committed=True, **restored.identity)
    restored.wait_for_markers()
    restored.describe("a commit in an older version")


def isolation(s: Script, protocol: Protocol) -> None:
    one = Producer(s, protocol, "one").init()
    two = Producer(s, protocol, "two", topic=one.topic).init()
    s.call("Produce", **produce(one.topic, batch((T - 10,))))  # 0
    one.write()  # 1
    two.write()  # 2
    s.call("Produce", **produce(one.topic, batch((T + 10,))))  # 3
    one.read("two open transactions", hiding=["*.Content[*"])
    one.read("at the last stable offset", 1, hiding=[])
    one.read("above the last stable offset", 3, hiding=[])
    one.read("a wait at the last stable offset", 1, hiding=[], MinBytes=1, MaxWaitMs=10)
    one.stable_end("two open transactions")
    one.ask("ListOffsets", "two open transactions, uncommitted", **list_offsets(one.topic))
    for title, timestamp in {
        "the start": EARLIEST,
        "a stable time": T - 10,
        "an unstable time": T + 10,
        "the largest timestamp": MAX_TIMESTAMP,
    }.items():
        one.ask("ListOffsets", f"{title}, committed", since=7, IsolationLevel=1, **list_offsets(one.topic, timestamp))
    two.end(False)  # 4
    one.read("an abort above the last stable offset")
    one.end(False)  # 5
    two.write()  # 6
    two.end(True)  # 7
    two.write()  # 8
    two.end(False)  # 9
    for offset in (0, 3, 5, 6, 9, 10):
        one.read(f"aborted transactions from offset {offset}", offset)
    for offset in (0, 1):
        wanted = fetch(s, one.topic, offset, PartitionMaxBytes=1)
        one.ask("Fetch", f"one batch at offset {offset}", hiding=["*.Content[*"], IsolationLevel=1, **wanted)
    one.ask("Fetch", "aborted transactions, uncommitted", hiding=["*.Records[*"], **fetch(s, one.topic))
    one.ask("ListOffsets", "the time of a marker", IsolationLevel=1, **list_offsets(one.topic, T + 11))
    one.write()  # 10
    one.write()  # 11
    one.ask("DeleteRecords", "inside an open transaction", **delete_records(one.topic, 11))
    one.stable_end("after DeleteRecords inside an open transaction")
    one.end(False)
    one.read("an aborted transaction whose start is deleted", 11)


def offsets(s: Script, protocol: Protocol) -> None:
    producer = Producer(s, protocol, "offsets").init()
    group, topic = producer.name, producer.topic
    producer.send_offset(group, 5, "an offset")
    producer.describe("offsets")
    producer.stable_offset(group, "a pending offset")
    producer.ask("OffsetFetch", "a pending offset, not stable", **fetch_offsets(group, topic))
    producer.ask("OffsetFetch", "all topics, one pending", since=7, RequireStable=True, **fetch_offsets(group, None))
    producer.ask("DescribeGroups", "only a pending offset", Groups=[group])
    producer.end(True)
    producer.stable_offset(group, "a committed transaction")
    producer.send_offset(group, 6)
    producer.ask("OffsetFetch", "a committed and a pending offset", **fetch_offsets(group, topic))
    producer.ask("OffsetFetch", "all topics, one unstable", since=7, RequireStable=True, **fetch_offsets(group, None))
    producer.ask("OffsetFetch", "another topic than the pending", RequireStable=True, **fetch_offsets(group, SHARED))
    producer.end(False)
    producer.stable_offset(group, "an aborted transaction")
    producer.send_offset(group, 7)
    s.call("OffsetCommit", **commit(group, topic, 8))
    producer.stable_offset(group, "a plain commit after a pending one")
    producer.end(True)
    producer.stable_offset(group, "a plain commit before the marker")
    producer.send_offset(group, 9)
    for title, request in {
        "an unknown topic": producer.offsets(group, topic="nope"),
        "an unknown partition": producer.offsets(group, partition=7),
        "too much metadata": producer.offsets(group, CommittedMetadata="m" * 4097),
        "no topics": producer.offsets(group) | {"Topics": []},
        "metadata and an epoch": producer.offsets(group, 10, CommittedMetadata="note", CommittedLeaderEpoch=0),
    }.items():
        producer.ask("TxnOffsetCommit", title, **request)
    producer.end(True)
    producer.stable_offset(group, "two offsets in one transaction")
    producer.send_offset(group, 11)
    producer.ask("OffsetDelete", "a pending offset", **delete_offsets(group, topic))
    producer.end(True)
    producer.stable_offset(group, "a pending offset that was deleted")
    producer.send_offset(group, 12)
    producer.ask("DeleteGroups", "a pending offset", GroupsNames=[group])
    producer.end(True)
    producer.stable_offset(group, "a pending offset whose group was deleted")


def members(s: Script, protocol: Protocol) -> None:
    if not s.highest:
        return
    producer = Producer(s, protocol, "members", topic=SHARED).init()
    group = producer.name
    member = stable_group(s, group, topic=SHARED, GroupInstanceId="static")["MemberId"]
    for name in (group, "txn-unknown"):
        producer.call("AddOffsetsToTxn", GroupId=name, **producer.identity)
    for title, fields in {
        "a member": {"MemberId": member, "GenerationId": 1},
        "a static member": {"MemberId": member, "GenerationId": 1, "GroupInstanceId": "static"},
        "a replaced static member": {"MemberId": "nope", "GenerationId": 1, "GroupInstanceId": "static"},
        "another generation": {"MemberId": member, "GenerationId": 7},
        "a member without a generation": {"MemberId": member},
        "a generation without a member": {"GenerationId": 1},
        "an unknown member": {"MemberId": "nope", "GenerationId": 1},
        "no member of an active group": {},
        "a generation of an unknown group": {"GroupId": "txn-unknown", "MemberId": "some", "GenerationId": 1},
    }.items():
        producer.ask("TxnOffsetCommit", title, **producer.offsets(group) | fields)
    # The only member joins with another subscription, so the group waits for its SyncGroup.
    again = s.call("JoinGroup", **join(group, "read", MemberId=member, GroupInstanceId="static"))
    generation = {"MemberId": member, "GenerationId": again["GenerationId"]}
    producer.ask("TxnOffsetCommit", "during a rebalance", **producer.offsets(group) | generation)
    producer.end(False)


def deleted_topic(s: Script, protocol: Protocol) -> None:
    producer = Producer(s, protocol, "gone").init()
    producer.write()
    s.call("DeleteTopics", **delete_topics(producer.topic))
    producer.end(True, "a deleted topic")
    producer.describe("a deleted topic")


def markers(s: Script) -> None:
    """As `kafka-transactions.sh abort` sends them."""
    producer = Producer(s, protocols(s)[0], "marked").init().init()
    producer.write()
    producer.send_offset("a", 5)
    for title, request in {
        "an old epoch": producer.marker(ProducerEpoch=0),
        "an unknown topic": producer.marker("nope"),
        "an unknown partition": producer.marker(partition=7),
        "no markers": {},
    }.items():
        producer.ask("WriteTxnMarkers", title, **request)
    producer.stable_end("after refused markers")
    producer.ask("WriteTxnMarkers", "an abort", **producer.marker())
    producer.read("after WriteTxnMarkers", hiding=[])
    producer.describe("after WriteTxnMarkers")
    producer.ask("WriteTxnMarkers", "a repeated abort", **producer.marker())
    producer.ask("WriteTxnMarkers", "an unknown producer", **producer.marker(SHARED, 1, ProducerId=1 << 40))
    # The group `a` belongs to this partition.
    where = [{"Name": OFFSETS, "PartitionIndexes": [1]}]
    producer.ask("WriteTxnMarkers", "pending offsets", **producer.marker(Topics=where))
    producer.stable_offset("a", "after WriteTxnMarkers")
    producer.end(False, "after WriteTxnMarkers")
    other = Producer(s, protocols(s)[0], "forced").init()
    other.write()
    other.ask("WriteTxnMarkers", "a commit", **other.marker(TransactionResult=True))
    other.end(False)


def _in_each_protocol(scenario: Callable[[Script, Protocol], None]) -> Callable[[Script], None]:
    def play(s: Script) -> None:
        for protocol in protocols(s):
            scenario(s, protocol)

    return play


_TWICE = [committing, ending_nothing, strangers, wrong_batches, fencing, recovering, timing_out, isolation]
_TWICE += [offsets, members, deleted_topic]
SCENARIOS = [coordinators, listing, initializing, adding, versions, markers, *map(_in_each_protocol, _TWICE)]
