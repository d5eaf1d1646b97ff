"""An exactly-once program that books each order in the ledger."""

import random

from confluent_kafka import Message, TopicPartition

from clients import consumer
from raw_members import TransactionalProducer
from recovery.bucket import now_ms

from .names import LEDGER, ORDERS, PARTITIONS, PIPELINE
from .side import Side
from .snapshot import Position

TRANSACTION_TIMEOUT_MS = 600_000


class Pipeline:
    """A transaction stays open from one step to the next. A quarter of them are aborted, and their work is repeated."""

    def __init__(self, side: Side, luck: random.Random) -> None:
        self._luck = luck
        self._unbooked: list[Message] = []
        self._is_open = False

        # The transactions use raw requests, because librdkafka can hang when it sends offsets to a new coordinator.
        self._client = side.raw_client()
        self._producer = TransactionalProducer(self._client, PIPELINE, TRANSACTION_TIMEOUT_MS)

        position = side.positions(PIPELINE).get((ORDERS, 0), Position(0))
        self._consumer = consumer(side.bootstrap, {"enable.partition.eof": False, "fetch.wait.max.ms": 100})
        self._consumer.assign([TopicPartition(ORDERS, 0, position.offset)])

    def step(self) -> None:
        self._end_transaction()
        self._unbooked += [order for order in self._consumer.consume(100, 0.01) if not order.error()]
        if not self._unbooked:
            return

        count = PARTITIONS[LEDGER]
        for number in range(count):
            bookings = [(None, order.value()) for order in self._unbooked if order.offset() % count == number]
            if bookings:
                self._producer.write(LEDGER, number, bookings, now_ms())
        self._producer.commit_offset(PIPELINE, ORDERS, self._unbooked[-1].offset() + 1)
        self._is_open = True

    def close(self) -> None:
        self._end_transaction()
        self._consumer.close()
        self._client.close()

    def _end_transaction(self) -> None:
        if not self._is_open:
            return

        is_committed = self._luck.random() < 0.75
        self._producer.end(is_committed)
        self._is_open = False
        if is_committed:
            self._unbooked.clear()
