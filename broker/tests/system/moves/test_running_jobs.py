"""Planned changes of a leader wait for the running jobs of Kafka's share consumers."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import AcknowledgeType, ElectionType, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient

from system.harness.commands import WITHIN
from system.harness.status import broker_of, is_emptied, is_healthy
from system.storage.records import create_topic
from until import until

WAITS = "waits for the running jobs of Kafka clients"


class Worker:
    """A share consumer of the queue `jobs`. Its job runs until the test finishes it."""

    def __init__(self, nodes, replicas):
        (self.queue,) = create_topic(nodes, "jobs", 1, replicas)
        configs = ["-c", "share.record.lock.duration.ms=10m", "-c", "share.auto.offset.reset=earliest"]
        nodes.run("group", "alter", "jobs", *configs)

        settings = {"group.id": "jobs", "share.acknowledgement.mode": "explicit", "max.poll.records": 1}
        self.consumer = ShareConsumer({"bootstrap.servers": nodes.bootstrap, **settings})
        self.consumer.subscribe(["jobs"])

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.consumer.close()

    def start_job(self):
        """Adds a job, which must be the next one that the worker gets."""
        offset = self.queue.write(b"job")
        self.job = until("the worker has a job", lambda: list(self.consumer.poll(0.2)), WITHIN)[0]
        assert (self.job.offset(), self.job.delivery_count()) == (offset, 1)

    def finish_job(self):
        self.consumer.acknowledge(self.job, AcknowledgeType.ACCEPT)
        assert list(self.consumer.commit_sync().values()) == [None]


def leaders(nodes, topic):
    return [partition["leader"] for partition in nodes.json("topic", "describe", topic)["partitions"]]


def test_a_demotion_waits_for_a_running_job_while_everything_else_continues(start_nodes):
    nodes = start_nodes(3)
    create_topic(nodes, "orders", 3, 3)
    with Worker(nodes, 3) as worker:
        worker.start_job()
        (first,) = leaders(nodes, "jobs")

        with ThreadPoolExecutor() as pool:
            demoted = pool.submit(nodes.run, "cluster", "demote", first)
            nodes.wait_notice(f"broker {first} {WAITS}", "1 partition")
            until("the other topic has moved", lambda: first not in leaders(nodes, "orders"), WITHIN)
            assert worker.queue.missing() == []
            assert leaders(nodes, "jobs") == [first]

            worker.finish_job()
            assert f"broker {first} leads no partitions" in demoted.result().stdout

        worker.start_job()
        worker.finish_job()


@pytest.mark.long
def test_a_queue_with_a_long_job_keeps_its_leader_until_a_client_asks_for_the_preferred_one(start_nodes):
    nodes = start_nodes(3)
    with Worker(nodes, 3) as worker:
        (preferred,) = leaders(nodes, "jobs")
        nodes.run("cluster", "demote", preferred)
        worker.start_job()
        (other,) = leaders(nodes, "jobs")

        nodes.run("cluster", "demote", preferred, "--undo")
        assert is_healthy(nodes.wait_notice(f"broker {other} keeps leading 1 partition"))
        locked = nodes.json("group", "describe", "jobs")["partitions"][0]["records"]["locked"]
        assert locked == 1

        admin = AdminClient({"bootstrap.servers": nodes.bootstrap})
        election = admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition("jobs", 0)])
        nodes.wait_notice(f"broker {other} {WAITS}")
        worker.finish_job()

        assert list(election.result(WITHIN).values()) == [None]
        assert leaders(nodes, "jobs") == [preferred]
        worker.start_job()
        worker.finish_job()


@pytest.mark.long
@pytest.mark.parametrize("replicas", [1, 3])
def test_a_drain_removes_the_replica_of_a_leader_only_after_its_running_job(start_nodes, replicas):
    nodes = start_nodes(4)
    with Worker(nodes, replicas) as worker:
        worker.start_job()
        (first,) = leaders(nodes, "jobs")

        with ThreadPoolExecutor() as pool:
            drained = pool.submit(nodes.run, "cluster", "drain", first)
            nodes.wait_notice(f"broker {first} {WAITS}")
            nodes.wait_status("only the queue is left", lambda status: broker_of(status, first)["leads"] == 1)
            assert leaders(nodes, "jobs") == [first]

            worker.finish_job()
            drained.result()

        nodes.wait_status("the broker is empty", lambda status: is_emptied(status, first))
        worker.start_job()
        worker.finish_job()


@pytest.mark.long
def test_a_stopping_broker_lets_a_short_job_finish_and_does_not_wait_for_a_long_one(start_nodes):
    nodes = start_nodes(3, restore_after=300)
    create_topic(nodes, "orders", 3, 3)
    with Worker(nodes, 3) as worker:
        worker.start_job()
        (first,) = leaders(nodes, "jobs")

        with ThreadPoolExecutor() as pool:
            stopped = pool.submit(nodes[first].stop)
            until("the other topic has moved", lambda: first not in leaders(nodes, "orders"), WITHIN)
            worker.finish_job()
            stopped.result()

        nodes[first].start()
        worker.start_job()
        (second,) = leaders(nodes, "jobs")
        nodes[second].stop()
        until("the queue has another leader", lambda: leaders(nodes, "jobs")[0] not in (second, None), WITHIN)
