"""One machine with a wrong clock deletes nothing, and stamps nothing as old."""

import time
from contextlib import closing
from functools import partial

import pytest

from clock import DAY, Clock
from raw_client import TIMEOUT_MS, WITHIN, Client, batch
from raw_members import TransactionalProducer
from system.harness.nodes import Nodes
from until import until

pytestmark = pytest.mark.long

HOUR_MS = 3_600_000
# A broker keeps each record for this long after its arrival, whatever its wall clock says.
BRIEF = {"retention.ms": 1_000}
PARTITIONS = 3
RECORD = [(b"key", b"value")]


def now_ms() -> int:
    return int(time.time() * 1000)


def give_clock(nodes: Nodes, node: int) -> Clock:
    clock = Clock(nodes.stage, f"clock-{node}")
    clock.rule(nodes.brokers[node])
    nodes[node].restart()
    nodes.wait_healthy()
    return clock


def skews_in_days(nodes: Nodes) -> list[int]:
    return [round(nodes[node].metric("flotilla_clock_skew_seconds") / DAY) for node in nodes.running()]


def fill(client: Client, topic: str) -> None:
    """The records expire in 50 minutes."""
    client.create_topics([topic], PARTITIONS, BRIEF)
    for partition in range(PARTITIONS):
        client.produce(topic, partition, batch(RECORD, now_ms() + 3_000_000))


def count(client: Client, topic: str) -> int:
    return sum(len(client.read(topic, partition)) for partition in range(PARTITIONS))


def wait_until_all_lead(client: Client, topic: str) -> None:
    def leaders() -> set[int]:
        response = client.ask("Metadata", 12, Topics=[{"Name": topic}], AllowAutoTopicCreation=False)
        return {it["LeaderId"] for it in response["Topics"][0]["Partitions"]}

    until(f"every broker leads a partition of {topic}", lambda: leaders() == set(client.cluster.brokers), WITHIN, 0.3)


def wait_for_retention(client: Client) -> None:
    """Returns when every broker has deleted a record that arrived after all earlier steps."""
    topic = f"witness-{now_ms()}"
    client.create_topics([topic], PARTITIONS, BRIEF)
    wait_until_all_lead(client, topic)

    for partition in range(PARTITIONS):
        client.produce(topic, partition, batch(RECORD, now_ms()))
    until("the witnesses are deleted", lambda: count(client, topic) == 0, WITHIN, 0.3)


def stamp_errors_in_hours(client: Client) -> set[int]:
    def stamp_ms(partition: int) -> int:
        data = [{"Name": "stamped", "PartitionData": [{"Index": partition, "Records": batch(RECORD)}]}]
        response = client.ask_leader("stamped", partition, "Produce", 12, Acks=-1, TimeoutMs=TIMEOUT_MS, TopicData=data)
        return response["Responses"][0]["PartitionResponses"][0]["LogAppendTimeMs"]

    client.create_topics(["stamped"], PARTITIONS, {"message.timestamp.type": "LogAppendTime"})
    return {round((stamp_ms(partition) - now_ms()) / HOUR_MS) for partition in range(PARTITIONS)}


def run_job(nodes: Nodes) -> None:
    """Times out if the job expires at its delivery."""
    nodes.run("queue", "work", "codes", "--count=1", "--", "true")


def store_perishables(nodes: Nodes, client: Client) -> None:
    fill(client, "orders")
    client.create_topics(["ledger"], 1, {"retention.ms": -1})
    client.commit("billing", {"ledger": 1})

    producer = TransactionalProducer(client, "booking")
    producer.write("ledger", 0, RECORD, now_ms())
    producer.end(committed=True)

    nodes.run("queue", "create", "codes", "--expire-after=1h")
    nodes.run("queue", "send", "codes", "--id=first", "1234")
    run_job(nodes)
    for node in nodes.members:
        nodes.run("queue", "send", "codes", f"for the turn of node {node}")


def perishables(nodes: Nodes, client: Client) -> dict[str, int]:
    topics = [{"Name": "ledger", "PartitionIndexes": [0]}]
    described = client.ask_leader("ledger", 0, "DescribeProducers", 0, Topics=topics)

    return {
        "records": count(client, "orders"),
        "offsets": int(client.committed("billing", "ledger") == 1),
        "producers": len(described["Topics"][0]["Partitions"][0]["ActiveProducers"]),
        "transactional ids": sum(len(it["TransactionStates"]) for it in client.ask_each("ListTransactions", 1)),
        "job ids": int(sum(node.metric("flotilla_job_ids") for node in nodes.members.values())),
    }


def test_nothing_expires_until_most_clocks_agree(start_nodes):
    nodes = start_nodes(3)
    clocks = {node: give_clock(nodes, node) for node in nodes.members}
    all_kept = {"records": 3, "offsets": 1, "producers": 1, "transactional ids": 1, "job ids": 1}

    with closing(Client(nodes)) as client:
        store_perishables(nodes, client)

        # Each node has its turn, so that every leader and every coordinator has had a wrong clock.
        for node, clock in clocks.items():
            clock.move(8 * DAY)
            nodes.wait_notice(f"broker {node} has a system clock that is 691200 s ahead of")
            assert skews_in_days(nodes) == [8 * (it == node) for it in clocks]
            run_job(nodes)
            wait_for_retention(client)

            clock.move(-16 * DAY)
            assert stamp_errors_in_hours(client) == {0}
            clock.move(8 * DAY)
        assert perishables(nodes, client) == all_kept

        clocks[3].move(8 * DAY)
        nodes[3].restart()
        nodes.wait_notice("broker 3 has a system clock")
        wait_until_all_lead(client, "orders")
        wait_for_retention(client)
        until("everything is kept", lambda: perishables(nodes, client) == all_kept, WITHIN, 0.5)

        clocks[1].move(8 * DAY)
        nodes.wait_notice("broker 2 has a system clock that is 691200 s behind")
        # A change of the metadata brings the next search for old transactional ids forward.
        client.create_topics(["later"], 1)

        def has_expired(kind: str) -> bool:
            # A coordinator searches for old offsets once in ten minutes of the cluster time.
            for node in (1, 3):
                clocks[node].move(600)
            return perishables(nodes, client)[kind] == 0

        for kind in all_kept:
            until(f"the {kind} expire", partial(has_expired, kind), WITHIN, 1)


def test_a_broker_that_starts_without_any_manager_takes_the_time_from_another_broker(start_nodes):
    nodes = start_nodes(5)
    for node in (*nodes.with_manager, 5):
        nodes.brokers[node].kill()

    clock = Clock(nodes.stage)
    clock.rule(nodes.brokers[5])
    clock.move(-8 * DAY)
    nodes[5].launch()
    until("broker 5 uses the cluster time", lambda: skews_in_days(nodes) == [0, -8], WITHIN, 0.3, ignoring=OSError)


def test_two_machines_keep_their_time_or_delete_nothing(start_nodes):
    nodes = start_nodes(2, "--default-replicas=2")
    clock = give_clock(nodes, 2)

    with closing(Client(nodes)) as client:
        fill(client, "orders")
        clock.move(8 * DAY)
        nodes.wait_notice("broker 2 has a system clock that is 691200 s ahead of")
        wait_for_retention(client)
        assert count(client, "orders") == 3

        # After a restart of both machines, neither machine knows whose clock has jumped.
        nodes.stage.kill_all()
        nodes.start(1, 2)
        nodes.wait_problem("broker 2 deletes nothing by age")
        client.create_topics(["sized"], 1, {"retention.bytes": 1})

        def is_trimmed() -> bool:
            client.produce("sized", 0, batch([(None, bytes(100_000))]))
            return client.offset("sized", 0, -2) > 0

        # The round that deletes by size would also delete by age, once the records have been there for a second.
        until("retention by size continues", is_trimmed, WITHIN, 0.3)
        start = client.offset("sized", 0, -2)
        until("another round ends", lambda: is_trimmed() and client.offset("sized", 0, -2) > start, WITHIN, 0.3)
        assert count(client, "orders") == 3

        clock.move(-8 * DAY)
        wait_for_retention(client)
        assert count(client, "orders") == 3
