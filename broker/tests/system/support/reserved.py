"""Transactions through an upgrade, beside a topic that a user has named as Kafka names its log of transactions."""

import logging
from contextlib import closing

from confluent_kafka import Producer, TopicPartition

import committed
import compacted
from clients import consumer
from cluster import Cluster
from compacted import WITHIN, Record, updates
from report import Report

TOPIC, OUTPUT, GROUP = "__transaction_state", "transacted", "transacting"


class ReservedName:
    """Creates the topic, with records, in a cluster below feature level 7."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._written: list[Record] = []
        for topic in (TOPIC, OUTPUT):
            cluster.create_topic(topic, 1)
        self._write("before the upgrade")

    def check_upgraded(self, report: Report) -> None:
        cluster = self._cluster
        producer = self._producer("upgraded")
        self._transact(producer, "aborted", [OUTPUT], commit=False)
        self._transact(producer, "first", [OUTPUT])
        self._check_output(report, "transactions work after the upgrade", ["first"])
        self._check_topic(report, "beside transactions")

        for broker, process in cluster.brokers.items():
            process.kill()
            process.start()
            cluster.wait_no_problems(f"after the restart of broker {broker}", WITHIN)
        self._transact(producer, "aborted", [OUTPUT, TOPIC], commit=False)
        self._transact(producer, "second", [OUTPUT, TOPIC])
        self._check_output(report, "their coordinator survives a restart of each broker", ["first", "second"])
        found = [record.value for record in compacted.read(cluster.bootstrap, TOPIC)]
        expected = [*(record.value for record in self._written), "second"]
        report.check_none(f"{TOPIC} takes part in transactions", compacted.difference(found, expected))

        cluster.broker("topic", "delete", TOPIC, "--yes")
        self._transact(producer, "third", [OUTPUT])
        self._check_output(report, f"they go on when {TOPIC} is deleted", ["first", "second", "third"])

    def _check_topic(self, report: Report, when: str) -> None:
        self._write(when)
        problems = compacted.difference(compacted.read(self._cluster.bootstrap, TOPIC), self._written)
        for broker in self._cluster.brokers:
            (topic,) = compacted.call(self._cluster, broker, "Metadata", 9, Topics=[{"Name": TOPIC}])["Topics"]
            if topic["IsInternal"] or len(topic["Partitions"]) != 1:
                problems.append(f"broker {broker} describes it as {topic}")
        report.check_none(f"{when}: {TOPIC} is an ordinary topic with all its records", problems)

    def _write(self, seed: str) -> None:
        self._written += compacted.write(self._cluster.bootstrap, TOPIC, updates(200, 30, seed))

    def _producer(self, name: str) -> Producer:
        config = {
            "bootstrap.servers": self._cluster.bootstrap,
            "transactional.id": name,
            "logger": logging.Logger("librdkafka", logging.CRITICAL + 1),
            # After a re-bootstrap, librdkafka can wait for a coordinator that it has discarded: see docs/clients.md.
            "metadata.recovery.strategy": "none",
        }
        producer = Producer(config)
        producer.init_transactions(WITHIN)
        return producer

    def _transact(self, producer: Producer, value: str, topics: list[str], commit: bool = True) -> None:
        """Also moves the offset of a group by one."""
        producer.begin_transaction()
        for topic in topics:
            producer.produce(topic, value)
        with closing(consumer(self._cluster.bootstrap, {"group.id": GROUP})) as group:
            offsets = [TopicPartition(OUTPUT, 0, self._group_offset() + 1)]
            producer.send_offsets_to_transaction(offsets, group.consumer_group_metadata(), WITHIN)
        producer.flush(WITHIN)
        (producer.commit_transaction if commit else producer.abort_transaction)(WITHIN)

    def _group_offset(self) -> int:
        with closing(consumer(self._cluster.bootstrap, {"group.id": GROUP})) as group:
            return max(0, group.committed([TopicPartition(OUTPUT, 0)], WITHIN)[0].offset)

    def _check_output(self, report: Report, law: str, expected: list[str]) -> None:
        committed.wait_stable(self._cluster.bootstrap)
        found, offset = committed.values(committed.read(self._cluster.bootstrap, OUTPUT)), self._group_offset()
        report.check(law, (found, offset) == (expected, len(expected)), f"{found}, and the group is at {offset}")
