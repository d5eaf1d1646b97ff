"""The clients of the drill. They record in a history what the cluster has acknowledged and what its status promises."""

import itertools
import random
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from clients import EAGER
from cluster import NOT_YET
from raw_client import Refused
from raw_members import TransactionalProducer
from recovery.bucket import WITHIN, now_ms
from recovery.contents import Pair
from recovery.site import Site
from system.applications import job_queue, relay
from until import until

from .history import Commit, History, Place, Topic, Write

EVENTS = "events"
LEDGER = "ledger"
TABLE = "table"
GROUP = "billing"
PARTITIONS = 2
KEYS = 30
TICK = 0.2  # seconds
KEPT = ("retention.ms=-1", "segment.ms=1000")
CONFIGS = {
    EVENTS: (*KEPT, "remote.storage.enable=true", "local.retention.bytes=0"),
    LEDGER: KEPT,
    TABLE: ("cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0", "delete.retention.ms=5000"),
}
# With one request in flight, librdkafka learns the offset of every record.
PRODUCER = {"enable.idempotence": True, "max.in.flight": 1, "linger.ms": 0, "log_level": 0, **EAGER}
# No two records or commits of any history are equal.
_serials = itertools.count()

Delivered = list[tuple[Place, int, Pair]]


@dataclass(frozen=True)
class _OpenTransaction:
    name: str
    records: Delivered
    commit: Commit


def create_topics(site: Site, history: History) -> None:
    for name, configs in CONFIGS.items():
        site.create(name, *configs, partitions=PARTITIONS)
        history.add_topic(name, Topic(now_ms(), PARTITIONS, is_compacted=name == TABLE))

    with closing(site.raw_client()) as client:
        job_queue.create(client)
        relay.create(client)


class Load:
    """Each round writes to a tiered topic and to a compacted table. It then books the new events in the ledger, in a
    transaction that also commits a group's offset. That transaction stays open until the next round ends it.
    The job queue and the relay also take a step in each round.
    """

    def __init__(self, site: Site, history: History, seed: float) -> None:
        self._site = site
        self._history = history
        self._luck = random.Random(seed)
        self._rounds = 0
        self._error: Exception | None = None
        self._working = threading.Lock()
        self._enough = threading.Event()

        self._plain = Producer({"bootstrap.servers": site.bootstrap, "message.timeout.ms": 0, **PRODUCER})
        # The transactions use raw requests, because librdkafka can hang when it sends offsets to a new coordinator.
        self._client = site.raw_client()
        self._teller: TransactionalProducer | None = None
        self._open: _OpenTransaction | None = None
        self._queue = job_queue.JobQueue(self._client, history.journal, self._luck)
        self._relay = relay.Relay(self._client, history.journal, self._luck)
        # The relay deletes only the input from before this time or the recovery point, so a skip has no excuse.
        self.deletable_ms = 0

        self._threads = [self._repeat(self._round), self._repeat(self._note_promise)]

    @contextmanager
    def held(self) -> Iterator[None]:
        """Pauses the writes while a transaction is open. The history is complete and does not change meanwhile."""
        with self._working:
            self._raise_error()
            yield

    def wait_rounds(self, count: int) -> None:
        wanted = self._rounds + count
        until(f"the load makes {count} rounds", lambda: self._error or self._rounds >= wanted, WITHIN)
        self._raise_error()

    def stop(self, ends_transaction: bool = True) -> None:
        """The cluster must be running."""
        self.abandon()
        for thread in self._threads:
            thread.join()
        self._raise_error()

        if ends_transaction:
            self._end_transaction()
        self._client.close()

    def abandon(self) -> None:
        self._enough.set()

    def _repeat(self, work: Callable[[], None]) -> threading.Thread:
        def loop() -> None:
            try:
                while not self._enough.wait(TICK):
                    work()
            except Exception as error:
                self._error = error

        thread = threading.Thread(target=loop, daemon=True)
        thread.start()
        return thread

    def _raise_error(self) -> None:
        if self._error:
            raise self._error

    def _note_promise(self) -> None:
        with suppress(*NOT_YET):
            point_ms = self._site.recovery_point_ms()
            # While the nodes' clocks are ahead, their times cannot be compared with ours.
            if point_ms <= now_ms():
                self._history.promised_ms = max(self._history.promised_ms, point_ms)

    def _round(self) -> None:
        with self._working:
            self._end_transaction()
            self._queue.step()
            deletable_ms = max(self._history.promised_ms, self.deletable_ms)
            self._relay.step(self._history.journal.input_end_at(deletable_ms))

            events_end = self._write_plain()
            try:
                self._begin_transaction(events_end)
            except Refused as error:
                self._replace_teller(error)
            self._rounds += 1

    def _write_plain(self) -> int:
        """Returns the end offset of the first partition of the events."""
        records: list[tuple[Place, Pair]] = []
        for number in range(PARTITIONS):
            records.append(((EVENTS, number), (None, f"event {next(_serials)}")))
            value = None if self._luck.random() < 0.25 else f"value {next(_serials)}"
            records.append(((TABLE, number), (f"key-{number}-{self._luck.randrange(KEYS)}", value)))

        delivered = _send(self._plain, records)
        self._record(delivered, now_ms())
        return next(offset + 1 for place, offset, _ in delivered if place == (EVENTS, 0))

    def _begin_transaction(self, events_end: int) -> None:
        if self._teller is None:
            self._teller = TransactionalProducer(self._client, "teller", timeout_ms=300_000)

        name = f"booking {next(_serials)}"
        delivered: Delivered = []
        for number in range(PARTITIONS):
            offset = self._teller.write(LEDGER, number, [(None, name.encode())], now_ms())
            delivered.append(((LEDGER, number), offset, (None, name)))
        self._teller.commit_offset(GROUP, EVENTS, events_end, name)

        ends = {place: offset + 1 for place, offset, _ in delivered} | {(EVENTS, 0): events_end}
        self._open = _OpenTransaction(name, delivered, Commit(events_end, ends, now_ms()))

    def _end_transaction(self) -> None:
        transaction = self._open
        self._open = None
        if transaction is None:
            return

        try:
            if self._luck.random() < 0.25:
                self._teller.end(committed=False)
                return

            # If the commit fails, its outcome is unknown.
            self._record(transaction.records, None, transaction.name)
            self._history.commits[transaction.name] = transaction.commit
            self._teller.end(committed=True)
            self._record(transaction.records, now_ms(), transaction.name)
        except Refused as error:
            self._replace_teller(error)

    def _replace_teller(self, error: Refused) -> None:
        """A clock that jumps, for example, makes the coordinator abort the transaction and fence its producer."""
        print(f"          the transactional producer is replaced after the errors {error.codes}", flush=True)
        self._teller = None

    def _record(self, delivered: Delivered, acknowledged_ms: int | None, transaction: str | None = None) -> None:
        for place, offset, pair in delivered:
            self._history.writes[place][offset] = Write(pair, acknowledged_ms, transaction)


def _send(producer: Producer, records: list[tuple[Place, Pair]]) -> Delivered:
    """Raises KafkaException unless all records are acknowledged."""
    results: list[tuple[KafkaError | None, Message, Pair]] = []
    for (topic, number), pair in records:
        key, value = pair
        producer.produce(topic, value, key, number, lambda error, it, pair=pair: results.append((error, it, pair)))

    if producer.flush(WITHIN) > 0:
        raise KafkaException(KafkaError(KafkaError._MSG_TIMED_OUT))
    for error, _, _ in results:
        if error:
            raise KafkaException(error)
    return [((it.topic(), it.partition()), it.offset(), pair) for _, it, pair in results]
