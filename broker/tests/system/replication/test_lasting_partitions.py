"""One link stays cut while every Raft group keeps its majority. Transactions must end, and dead letters must arrive.

Broker 1 leads the partitions, broker 3 coordinates the transactions, and broker 2 reaches both.
"""

import json
from collections.abc import Callable
from contextlib import closing
from itertools import count, cycle, product

import pytest

import compacted
from job_queue.queue import Queue, same, soon, values
from node_metrics import Metrics
from report import Report
from switchboard import Switchboard
from system.transactions import views
from transactions import raw
from until import until

LEADER, THIRD, COORDINATOR = 1, 2, 3
MANAGERS = (101, 102, 103)
TAKES_LETTERS = {"errors.deadletterqueue.group.enable": True}
# More than one call takes.
LARGE = "x" * 300_000


@pytest.mark.long
@pytest.mark.timeout(900)
def test_transactions_and_dead_letters_survive_lasting_cuts(stage, report):
    with closing(Switchboard(stage)) as cluster:
        cluster.start().wait_ready()
        for part in (between_brokers, coordinator_without_managers, leader_without_managers, nothing_gets_through):
            part(report, cluster)
            cluster.cut()
            cluster.wait_no_problems("after the cut", 120)


def between_brokers(report: Report, cluster: Switchboard) -> None:
    topics = [views.create(cluster, name) for name in ("v1", "v2")]
    jobs, failed = _queue(cluster, "jobs", LEADER), _queue(cluster, "failed", COORDINATOR, **TAKES_LETTERS)
    assert jobs.register(dead_letter_topic=failed.topic)[0] == 201
    compacted.lead(cluster, LEADER, topics)
    producers = [raw.Producer(cluster, _name(cluster, topic), topic, is_v2=topic == "v2") for topic in topics]
    groups = [_group(cluster, topic) for topic in topics]
    for producer in producers:
        producer.write(raw.unkeyed("before"))
    _cut(cluster, (LEADER, COORDINATOR))

    for producer, group in zip(producers, groups, strict=True):
        producer.finish(True)
        for value, commits in (("aborted", False), ("during", True)):
            producer.write(raw.unkeyed(value))
            _commit_offset(cluster, producer, group, 7 if commits else 9)
            producer.finish(commits)
        problems = views.differs(cluster, producer.topic, ["before", "during"])
        report.check_none(f"{producer.topic}: transactions begin and end across a cut between two brokers", problems)
        same(report, f"{producer.topic}: and so do their offsets", _stable_offset(cluster, producer.topic, group), 7)

    jobs.add(["small", LARGE])
    for _ in range(2):
        jobs.ack(reject=jobs.lease(wait_ms=10_000))

    def arrived() -> list[bool]:
        return [job.encode() in raw.fetch(cluster, failed.topic)["Records"] for job in ("small", LARGE)]

    soon(report, "dead letters cross it", arrived, [True, True])
    leaders = [raw.leader(cluster, topic) for topic in (*topics, jobs.topic, failed.topic)]
    leaders += [raw.coordinator(cluster, producer.name) for producer in producers]
    same(report, "no leader has moved for that", leaders, 3 * [LEADER] + 3 * [COORDINATOR])


def coordinator_without_managers(report: Report, cluster: Switchboard) -> None:
    producer = raw.Producer(cluster, _name(cluster, "new"), "new")
    _cut_from_managers(cluster, COORDINATOR)
    for topic in ("new", "deleted"):
        _create(cluster, topic, [LEADER, THIRD])
    producer.write(raw.unkeyed("committed"))
    producer.finish(True)
    law = "a coordinator without the managers ends a transaction in a topic that it does not know"
    same(report, law, raw.fetch(cluster, "new")["LastStableOffset"], 2)

    producer.topic = "deleted"
    producer.write(raw.unkeyed("gone"))
    compacted.call(cluster, LEADER, "DeleteTopics", 4, TopicNames=["deleted"], TimeoutMs=30_000)
    producer.finish(True)
    state = raw.describe(cluster, producer.name)["TransactionState"]
    same(report, "and in one that is deleted", state, "CompleteCommit")


def leader_without_managers(report: Report, cluster: Switchboard) -> None:
    """The group's configs change while the leader cannot hear of it."""
    jobs, failed = _queue(cluster, "stale", LEADER), _queue(cluster, "letters", THIRD, **TAKES_LETTERS)
    assert jobs.register(max_deliveries=2)[0] == 201
    producer = raw.Producer(cluster, _name(cluster, jobs.topic), jobs.topic)
    _cut_from_managers(cluster, LEADER)
    configs = {"share.delivery.count.limit": 3, "share.isolation.level": "read_committed"}
    configs |= {"errors.deadletterqueue.topic.name": failed.topic, "errors.deadletterqueue.copy.record.enable": True}
    assert jobs.send("PATCH", f"/groups/{jobs.consumer}", configs=configs)[0] == 200

    producer.write(raw.unkeyed("aborted"))
    producer.finish(False)
    jobs.add(["rejected"])
    leased = jobs.lease(10, 10_000)
    same(report, "a leader without the managers heeds a change to read_committed", values(leased), ["rejected"])
    jobs.ack(reject=leased)
    jobs.add(["released"])
    deliveries = []
    for _ in range(3):
        leased = jobs.lease(10, 10_000)
        deliveries += [job["deliveries"] for job in leased]
        jobs.ack(release=leased)
    same(report, "and a raised delivery count limit", deliveries, [1, 2, 3])
    soon(report, "and a new dead-letter topic", lambda: {*values(failed.messages())}, {"rejected", "released"})


def nothing_gets_through(report: Report, cluster: Switchboard) -> None:
    """The only replica of two partitions is on a broker that no other one reaches."""
    _create(cluster, "alone", [LEADER])
    _create(cluster, "unreachable", [LEADER], *TAKES_LETTERS)
    jobs = _queue(cluster, "waiting", THIRD)
    assert jobs.register(dead_letter_topic="unreachable")[0] == 201
    producer = raw.Producer(cluster, _name(cluster, "alone"), "alone")
    producer.write(raw.unkeyed("late"))
    _cut(cluster, (LEADER, THIRD), (LEADER, COORDINATOR))
    _commit_at_coordinator(cluster, producer)
    jobs.add(["late"])
    jobs.ack(reject=jobs.lease(wait_ms=10_000))

    for broker, work, in_status, topic in (
        (COORDINATOR, "markers", "transaction markers", "alone"),
        (THIRD, "dead letters", "dead letters", "unreachable"),
    ):

        def is_named(start: str = f"broker {broker} has {in_status}", topic: str = topic) -> bool:
            problems = map(str, json.loads(cluster.manager("status", "--json").stdout)["problems"])
            return any(start in it and f"'{topic}'" in it and f"broker {LEADER}" in it for it in problems)

        soon(report, f"the status names {work} that wait, and their broker", is_named, True)
        same(report, "so does the log", f"{work}: not written yet" in cluster.brokers[broker].log_since(0), True)
        same(report, "and a metric counts them", Metrics([cluster.queue_port[broker]]).sum("overdue"), 1)
    cluster.cut()
    soon(report, "the marker arrives after the cut", lambda: raw.fetch(cluster, "alone")["LastStableOffset"], 2)
    soon(report, "and so does the letter", lambda: raw.fetch(cluster, "unreachable")["HighWatermark"] > 0, True)


def _create(cluster: Switchboard, topic: str, brokers: list[int], *enabled: str) -> None:
    wanted = {"Name": topic, "NumPartitions": -1, "ReplicationFactor": -1}
    wanted["Configs"] = [{"Name": name, "Value": "true"} for name in enabled]
    wanted["Assignments"] = [{"PartitionIndex": 0, "BrokerIds": brokers}]
    raw.checked(compacted.call(cluster, LEADER, "CreateTopics", 5, Topics=[wanted], timeoutMs=30_000)["Topics"][0])


def _cut_from_managers(cluster: Switchboard, broker: int) -> None:
    """A broker always reaches the manager of its own process, so that one is cut off too."""
    own = 100 + broker
    others = [manager for manager in MANAGERS if manager != own]
    _cut(cluster, *product([broker, own], others), *((own, other) for other in cluster.brokers if other != broker))


def _cut(cluster: Switchboard, *links: tuple[int, int]) -> None:
    """Returns when the first broker has noticed the cut."""
    cluster.wait_no_problems("before the cut", 120)

    def peers() -> float:
        return Metrics([cluster.queue_port[links[0][0]]]).sum("peers")

    left = peers() - sum(links[0][0] in link for link in links)
    cluster.cut(*links)
    until("the connections are given up", lambda: peers() <= left, raw.WITHIN, every=0.2)


def _queue(cluster: Switchboard, topic: str, leader: int, **configs: object) -> Queue:
    """A topic with this leader. Its HTTP requests go through the broker that reaches all others."""
    queue = Queue(cluster, topic).create(**configs)
    compacted.lead(cluster, leader, [topic])
    queue.http.brokers = cycle([cluster.queue_port[THIRD]])
    return queue


def _first(prefix: str, fits: Callable[[str], bool]) -> str:
    names = (f"{prefix}-{number}" for number in count())
    return until(f"a name like {prefix} fits", lambda: fits(name := next(names)) and name, raw.WITHIN)


def _name(cluster: Switchboard, prefix: str) -> str:
    """A transactional id of the coordinator. After a cut, that broker also has ids that it will soon hand back."""

    def stays(name: str) -> bool:
        (topic,) = compacted.call(cluster, THIRD, "Metadata", 9, Topics=[{"Name": raw.STATE}])["Topics"]
        preferred = {it["PartitionIndex"]: it["ReplicaNodes"][0] for it in topic["Partitions"]}
        return preferred.get(raw.state_partition(name)) == COORDINATOR

    return _first(prefix, lambda name: raw.coordinator(cluster, name) == COORDINATOR and stays(name))


def _group(cluster: Switchboard, prefix: str) -> str:
    """A group that the leader coordinates."""
    return _first(prefix, lambda it: compacted.call(cluster, THIRD, "FindCoordinator", 3, Key=it)["NodeId"] == LEADER)


def _identity(producer: raw.Producer) -> dict[str, object]:
    return {"TransactionalId": producer.name, "ProducerId": producer.id, "ProducerEpoch": producer.epoch}


def _commit_at_coordinator(cluster: Switchboard, producer: raw.Producer) -> None:
    """Unlike `producer.end`, does not ask the isolated broker who the coordinator is."""

    def is_committed() -> bool:
        answer = compacted.call(cluster, COORDINATOR, "EndTxn", 5, Committed=True, **_identity(producer))
        return bool(raw.checked(answer))

    until(f"{producer.name} commits", is_committed, raw.WITHIN, ignoring=raw.NotYet)


def _commit_offset(cluster: Switchboard, producer: raw.Producer, group: str, offset: int) -> None:
    fields = _identity(producer)
    topics = [{"Name": producer.topic, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": offset}]}]

    def is_taken() -> bool:
        if not producer.is_v2:
            raw.checked(compacted.call(cluster, COORDINATOR, "AddOffsetsToTxn", 3, GroupId=group, **fields))
        version = 5 if producer.is_v2 else 3
        answer = compacted.call(cluster, LEADER, "TxnOffsetCommit", version, GroupId=group, Topics=topics, **fields)
        return bool(raw.checked(answer["Topics"][0]["Partitions"][0]))

    until(f"{group} takes the offset", is_taken, raw.WITHIN, ignoring=raw.NotYet)


def _stable_offset(cluster: Switchboard, topic: str, group: str) -> int:
    topics = [{"Name": topic, "PartitionIndexes": [0]}]

    def fetched() -> dict[str, int]:
        answer = compacted.call(cluster, LEADER, "OffsetFetch", 7, GroupId=group, Topics=topics, RequireStable=True)
        return raw.checked(raw.checked(answer)["Topics"][0]["Partitions"][0])

    return until(f"{group} reports its offset", fetched, raw.WITHIN, ignoring=raw.NotYet)["CommittedOffset"]
