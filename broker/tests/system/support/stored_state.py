"""The fixtures `nodes-*`: three killed nodes of `flotilla serve`, with state of each kind.

Each kind is there twice, in a snapshot and in the log after it. Node 3 was killed first. It has the only replica of the
dead-letter topic, so letters wait for it. The nodes restart with their clocks at the time of the kill, so that nothing
expires.
"""

import itertools
import json
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any

import replicas
import rising
from clock import Clock
from cluster import Cluster, ThreeNodes
from job_queue.queue import same, soon
from raw_client import GROUP_RESOURCE, WITHIN, Client, Pair, batch
from raw_members import REJECT, ClassicMember, ConsumerMember, ShareMember, TransactionalProducer, subscription
from report import Report
from stage import Stage, http_get
from system.differential.codec import Message
from transactions.raw import state_partition
from until import until

TABLE, LETTERS = "table", "letters"
HOUR_MS = 3_600_000
# A new segment begins with a snapshot.
OFTEN = {"segment.ms": 500}
KEYS, VERSIONS, ACLS = 20, 5, 60
SNAPSHOT_BYTES = 17 << 20


def _name(stem: str) -> str:
    """A group or a transactional id in partition 0 of its internal topic."""
    return next(name for number in itertools.count() if state_partition(name := f"{stem}-{number}") == 0)


class Era:
    """The state that is written before the snapshots, or that after them."""

    def __init__(self, name: str) -> None:
        self.name, self.orders, self.jobs = name, f"orders-{name}", f"jobs-{name}"
        names = (_name(f"{kind}-{name}") for kind in ("classic", "consumer", "share", "pending", "transactional"))
        self.classic, self.consumer, self.share, self.pending, self.transactional = names

    def write(self, client: Client) -> None:
        now_ms = int(1000 * time.time())
        idempotent = client.ask("InitProducerId", 4, TransactionalId=None)["ProducerId"]
        client.produce(self.orders, 0, batch([(None, b"plain")], now_ms, (idempotent, 0, 0)))
        producer = TransactionalProducer(client, self.transactional, timeout_ms=HOUR_MS)
        for value, committed in ((b"committed", True), (b"aborted", False)):
            producer.write(self.orders, 0, [(None, value)], now_ms)
            producer.end(committed)
        producer.write(self.orders, 0, [(None, b"open")], now_ms)
        producer.commit_offset(self.pending, self.orders, 3)

        classic = ClassicMember(client, self.classic, subscription(self.orders), session_ms=HOUR_MS // 2)
        classic.join()
        classic.sync()
        classic.commit(self.orders, 1)
        consumer = ConsumerMember(client, self.consumer, [self.orders])
        consumer.wait_assigned()
        consumer.heartbeat()
        consumer.commit(self.orders, 2)
        self.member = consumer

        letters = {"errors.deadletterqueue.topic.name": LETTERS, "errors.deadletterqueue.copy.record.enable": "true"}
        client.configure(GROUP_RESOURCE, self.share, {"share.auto.offset.reset": "earliest", **letters})
        worker = ShareMember(client, self.share, [self.jobs])
        worker.wait_assigned()
        for value, verdict in (("accepted", ()), ("rejected", (REJECT,))):
            client.produce(self.jobs, 0, batch([(None, f"{value} {self.name}".encode())]))
            until("the job is delivered", lambda verdict=verdict: worker.take(*verdict, wait_ms=1000), WITHIN)
        client.produce(self.jobs, 0, batch([(None, b"unread")]))

    def check_groups(self, client: Client, report: Report) -> None:
        def describe(api: str, version: int, group: str, field: str) -> Message:
            return client.send(lambda: client.coordinator(group), api, version, **{field: [group]})["Groups"][0]

        group = describe("ConsumerGroupDescribe", 1, self.consumer, "GroupIds")
        owned = [topic["TopicName"] for it in group["Members"] for topic in it["Assignment"]["TopicPartitions"]]
        found = group["GroupState"], owned, client.committed(self.consumer, self.orders)
        same(report, f"{self.consumer} has its member and its offset", found, ("Stable", [self.orders], 2))
        group = describe("DescribeGroups", 5, self.classic, "Groups")
        metadata = [member["MemberMetadata"] for member in group["Members"]]
        found = group["GroupState"], metadata, client.committed(self.classic, self.orders)
        same(report, f"{self.classic} has its member and its offset", found, ("Stable", [subscription(self.orders)], 1))
        worker = ShareMember(client, self.share, [self.jobs])
        worker.wait_assigned()
        delivered = until("a job is delivered", lambda: worker.take(wait_ms=1000), WITHIN)
        same(report, f"{self.share} gets only the job that was not settled", delivered, [2])

    def check_producers(self, client: Client, report: Report, now_ms: int) -> None:
        def committed() -> tuple[int, list[int], int]:
            """The last stable offset, where aborted transactions begin, and the offset that the open one commits."""
            topics = [{"Topic": self.orders, "Partitions": [{"PartitionMaxBytes": 1 << 20}]}]
            response = client.ask_leader(self.orders, 0, "Fetch", 11, IsolationLevel=1, Topics=topics)
            (partition,) = response["Responses"][0]["Partitions"]
            aborted = [it["FirstOffset"] for it in partition["AbortedTransactions"]]
            return partition["LastStableOffset"], aborted, client.committed(self.pending, self.orders)

        values = {offset: value for offset, (_, value) in client.read(self.orders, 0).items()}
        written = {0: b"plain", 1: b"committed", 3: b"aborted", 5: b"open"}
        same(report, f"{self.orders} has its records", values, written)
        same(report, "its open transaction holds readers and an offset back", committed(), (5, [3], -1))
        name = self.transactional
        described = client.send(lambda: client.coordinator(name, 1), "DescribeTransactions", 0, TransactionalIds=[name])
        producer = {key: described["TransactionStates"][0][key] for key in ("ProducerId", "ProducerEpoch")}
        client.ask_transaction("EndTxn", 5, TransactionalId=name, Committed=True, **producer)
        soon(report, "its producer commits it", committed, (7, [3], 3))

        topics = [{"Name": self.orders, "PartitionIndexes": [0]}]
        listed = client.ask_leader(self.orders, 0, "DescribeProducers", 0, Topics=topics)["Topics"][0]["Partitions"][0]
        (idempotent,) = {it["ProducerId"] for it in listed["ActiveProducers"]} - {producer["ProducerId"]}
        again = client.produce(self.orders, 0, batch([(None, b"plain")], now_ms, (idempotent, 0, 0)))
        same(report, "the retry of an idempotent producer is recognised", again, 0)


ERAS = Era("snapshot"), Era("log")


def _updates(version: int) -> list[Pair]:
    """The last version deletes the first key."""
    is_deleted = version == VERSIONS - 1
    return [(b"key-%d" % key, None if is_deleted and not key else b"version %d" % version) for key in range(KEYS)]


def _table(client: Client) -> list[Pair]:
    return list(client.read(TABLE, 0).values())


def write(stage: Stage) -> None:
    cluster = ThreeNodes(stage).start().wait_ready()
    client = Client(cluster)
    client.create_topics([topic for era in ERAS for topic in (era.orders, era.jobs)], 1, OFTEN)
    client.create_topics([TABLE], 1, {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0, **OFTEN})
    assignment = {"NumPartitions": -1, "ReplicationFactor": -1, "Assignments": [{"BrokerIds": [3]}]}
    configs = [{"Name": "errors.deadletterqueue.group.enable", "Value": "true"}]
    client.ask("CreateTopics", 7, Topics=[{"Name": LETTERS, "Configs": configs, **assignment}], timeoutMs=30_000)
    for version in range(VERSIONS):
        client.produce(TABLE, 0, batch(_updates(version)))
    until("the table is compacted", lambda: len(_table(client)) == KEYS, WITHIN, every=1)
    for kind in (0, 1):  # The internal topics begin with three replicas.
        client.coordinator("any", kind)
    cluster.wait_no_problems("before node 3 dies")
    cluster.nodes[3].kill()

    first, second = ERAS
    first.write(client)
    for _ in _padding(client, first):
        first.member.heartbeat()
    until("the snapshots are taken", lambda: all(_has_snapshots(cluster, node) for node in (1, 2)), WITHIN)
    second.write(client)
    for era in ERAS:
        page = json.loads(http_get(f"http://{cluster.queue(1)}/groups/{era.share}", 30)[1])
        assert page["partitions"][0]["records"]["archiving"] == 1, page


def _padding(client: Client, era: Era) -> Iterator[None]:
    """Makes the logs of the metadata and of both coordinators long enough for a snapshot. It compresses well."""

    def repeat(request_bytes: int, send: Callable[[], Any], total: int = SNAPSHOT_BYTES) -> Iterator[None]:
        for number in range(total // request_bytes + 1):
            send()
            if number % 100 == 0:
                yield

    offsets = [{"Name": era.orders, "Partitions": [{"CommittedMetadata": "n" * 4000}]}]
    yield from repeat(4000, lambda: client.ask_group("OffsetCommit", 9, GroupId=_name("notes"), Topics=offsets))
    producer = {"TransactionalId": _name("n" * 1000), "TransactionTimeoutMs": 1000}
    yield from repeat(1000, lambda: client.ask_transaction("InitProducerId", 4, **producer))
    acl = {"ResourceType": 2, "ResourceName": "n" * 200, "ResourcePatternType": 3, "Operation": 4, "PermissionType": 3}
    acls = [{"Principal": f"User:{'n' * 200}-{number}", "Host": "*", **acl} for number in range(ACLS)]
    # These also overwrite both files of the journal, where the many small entries would take as much space again.
    yield from repeat(400 * ACLS, lambda: client.ask("CreateAcls", 3, Creations=acls), 2 * SNAPSHOT_BYTES)


def _has_snapshots(cluster: Cluster, node: int) -> bool:
    """Of the metadata, two coordinators, the table, and the two topics of the first era."""
    return len({file.parent for file in cluster.data(node).glob("groups/*/*.state")}) >= 6


def read(stage: Stage, report: Report, start: rising.Start = rising.all_nodes) -> None:
    cluster, clock = ThreeNodes(stage), Clock(stage)
    killed_at = max(file.stat().st_mtime for file in stage.dir.glob("data-*/*/journal/*"))
    clock.move(int(killed_at - time.time()) + 60)
    for process in cluster.nodes.values():
        process.argv.append("--moved")
        clock.rule(process)
    start(cluster)
    with closing(Client(cluster)) as client:
        for era in ERAS:
            era.check_groups(client, report)
        for era in ERAS:
            era.check_producers(client, report, clock.now_ms())
        letters = {f"rejected {era.name}".encode() for era in ERAS}
        soon(report, "the dead letters arrive", lambda: {it[1] for it in client.read(LETTERS, 0).values()}, letters)
        same(report, "the table is compacted, and has its tombstone", _table(client), _updates(VERSIONS - 1))
        client.produce(TABLE, 0, batch(_updates(VERSIONS), clock.now_ms()))
        soon(report, "it is compacted again", lambda: _table(client), _updates(VERSIONS))
        same(report, "the ACLs are there", len(json.loads(cluster.broker("acl", "list", "--json"))), ACLS)
    cluster.wait_no_problems("with the old disks")
    replicas.wait_equal(cluster, TABLE)
    logs = [line for process in cluster.nodes.values() for line in process.log_since().splitlines()]
    report.check_none("no node finds damage", [line for line in logs if "damaged" in line or "replica stops" in line])
