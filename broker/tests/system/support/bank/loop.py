"""The bank of README.md with librdkafka."""

import itertools
import os
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

BATCH_SECONDS = 0.05
ABORT_EVERY = 10


class Teller:
    def __init__(self, bootstrap: str, name: str, instance: str, directory: str) -> None:
        self.ledger, self.hold = f"{name}-ledger", Path(directory, "hold")
        common = {"bootstrap.servers": bootstrap, "reconnect.backoff.max.ms": 1000, "log_level": 4}
        transactional = {"transactional.id": f"{name}-{instance}", "transaction.timeout.ms": 10_000}
        # After a re-bootstrap, librdkafka can wait for a coordinator that it has discarded: see docs/clients.md.
        self.producer = Producer({**common, **transactional, "metadata.recovery.strategy": "none"})
        retrying(self.producer.init_transactions)
        group = {"group.id": name, "session.timeout.ms": 6000, "heartbeat.interval.ms": 300}
        self.consumer = Consumer({**common, **group, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
        self.batch: list[Message] = []
        self.consumer.subscribe([f"{name}-transfers"], on_revoke=lambda *_: self.batch.clear())

    def run(self) -> None:
        for number in itertools.count(1):
            while not self.batch:
                self.collect()
            # After an abort the batch stays. So an abort that has committed after all shows as duplicates.
            if self.transact(commit=number % ABORT_EVERY != 0):
                self.batch.clear()
            self.collect()

    def collect(self) -> None:
        """Takes single records, because `consume` can return those of partitions that it has lost meanwhile."""
        end = time.monotonic() + BATCH_SECONDS
        while (left := end - time.monotonic()) > 0:
            message = self.consumer.poll(left)
            if message is not None and not message.error():
                self.batch.append(message)

    def transact(self, commit: bool) -> bool:
        """Returns whether the batch is committed."""
        group = self.consumer.consumer_group_metadata()
        ends = {(it.topic(), it.partition()): it.offset() + 1 for it in self.batch}
        offsets = [TopicPartition(*partition, end) for partition, end in ends.items()]
        self.producer.begin_transaction()
        try:
            for message in self.batch:
                number, source, target, amount = message.value().decode().split()
                self.producer.produce(self.ledger, f"{number} -{amount}", source)
                self.producer.produce(self.ledger, f"{number} {amount}", target)
            retrying(lambda: self.producer.send_offsets_to_transaction(offsets, group))
            self.producer.flush()
            if self.hold.exists():
                print("holding", flush=True)
                signal.pause()
            if commit:
                retrying(self.producer.commit_transaction)
                return True
        except KafkaException as error:
            if error.args[0].fatal():
                raise
            print(f"aborting: {error}", flush=True)
        retrying(self.producer.abort_transaction)
        return False


def retrying(call: Callable[[], object]) -> None:
    while True:
        try:
            call()
            return
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


if __name__ == "__main__":
    try:
        Teller(*sys.argv[1:]).run()
    except KafkaException as error:
        print(f"fatal: {error.args[0].name()}\n{error}", flush=True)
        os._exit(1)
