"""A load that can run for hours and check every record, in constant memory.

One idempotent producer numbers the records of each partition, and never gives one up. So record n must be at offset n,
and a reader can compute what it must find there.
"""

import contextlib
import hashlib
import threading
from dataclasses import dataclass

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from clients import consumer
from until import until

GROUP = "steady"
TICK = 0.2  # seconds
WITHIN = 300  # seconds for the clients to catch up
# A client notices a silent broker after this time, and does not wait long for one that has returned.
ALERT = {"socket.timeout.ms": 10_000, "reconnect.backoff.max.ms": 1_000, "log_level": 0}


@dataclass(frozen=True)
class Stream:
    """A topic, and what each of its partitions gets in a tick."""

    topic: str
    partitions: int
    records: int
    record_bytes: int
    retention_bytes: int | None = None

    def create(self, cluster):
        settings = ["retention.ms=-1", f"retention.bytes={self.retention_bytes or -1}", "segment.bytes=1048576"]
        flags = [word for setting in settings for word in ("--config", setting)]
        cluster.broker("topic", "create", self.topic, "--partitions", self.partitions, *flags)

    def value(self, partition, offset):
        name = f"{self.topic}/{partition}/{offset} ".encode()
        return (name + hashlib.sha256(name).digest() * (self.record_bytes // 32 + 1))[: self.record_bytes]

    def problems(self, partition, records, end):
        """Yields the first fault of a partition's (offset, value) pairs, if `end` records were acknowledged."""
        name = f"{self.topic}/{partition}"
        kept = self.retention_bytes // (self.record_bytes + 100) if self.retention_bytes else end
        expected = None
        for offset, value in records:
            if expected is None:
                expected = min(offset, max(0, end - kept))
            if (offset, value) != (expected, self.value(partition, expected)):
                yield f"{name}: expected record {expected}, found {value[:24]!r} at offset {offset}"
                return
            expected += 1
        if (expected or 0) != end:
            yield f"{name} ends at {expected or 0}, but {end} records were acknowledged"

    def read(self, bootstrap, partition):
        """Yields offset and value of each record that the partition has."""
        reader = consumer(bootstrap)
        try:
            reader.assign([TopicPartition(self.topic, partition, OFFSET_BEGINNING)])
            while True:
                for message in until(f"{self.topic}/{partition} is read", lambda: reader.consume(1000, 0.1), 60):
                    if not message.error():
                        yield message.offset(), message.value()
                    elif message.error().code() == KafkaError._PARTITION_EOF:
                        return
                    else:
                        raise KafkaException(message.error())
        finally:
            reader.close()

    def check(self, bootstrap, ends):
        """Reads all partitions. Returns what is wrong. Begins again if retention overtakes the reader."""

        def attempt():
            return [list(self.problems(part, self.read(bootstrap, part), end)) for part, end in enumerate(ends)]

        return sum(until(f"{self.topic} is read", attempt, 120, ignoring=KafkaException), [])


# Small writes travel in the journal. Large ones do not, and they cause snapshots and deletions.
KEPT = Stream("kept", partitions=4, records=4, record_bytes=64)
TRIMMED = Stream("trimmed", partitions=2, records=1, record_bytes=40_000, retention_bytes=4_000_000)
STREAMS = (KEPT, TRIMMED)


class SteadyLoad:
    """The producer, and a consumer group that reads `KEPT`. Use it as a context manager."""

    def __init__(self, bootstrap):
        self.bootstrap = bootstrap
        self.problems = []
        self.acknowledged = 0
        self.sent = {stream: [0] * stream.partitions for stream in STREAMS}
        self.committed = [0] * KEPT.partitions
        self.sending = threading.Lock()
        self.enough = threading.Event()
        self.producer = Producer(
            {"bootstrap.servers": bootstrap, "enable.idempotence": True, "message.timeout.ms": 0, **ALERT}
        )
        self.threads = [
            threading.Thread(target=self._run, args=(work,), daemon=True) for work in (self._produce, self._consume)
        ]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.enough.set()
        for thread in self.threads:
            thread.join(30)

    def wait_progress(self):
        """Waits until a new record of each partition of `KEPT` is written, read and committed."""
        self._wait_committed([end + 1 for end in self.sent[KEPT]])

    def check(self):
        """Waits for all answers, reads everything again, and returns what is wrong. Hold `sending` meanwhile."""
        if self.producer.flush(WITHIN):
            return [f"{len(self.producer)} records have no answer after {WITHIN} s"]
        self._wait_committed(self.sent[KEPT])
        return self.problems + [found for stream in STREAMS for found in stream.check(self.bootstrap, self.sent[stream])]

    def _wait_committed(self, ends):
        def done():
            return self.problems or all(have >= end for have, end in zip(self.committed, ends))

        until(f"the group has committed {ends}", done, WITHIN)

    def _run(self, work):
        try:
            work()
        except Exception as error:
            self.problems.append(f"a client has ended: {error!r}")

    def _produce(self):
        while not self.enough.wait(TICK):
            with self.sending:
                self.producer.poll(0)
                if len(self.producer) < 5_000:
                    for stream, sent in self.sent.items():
                        for partition in list(range(stream.partitions)) * stream.records:
                            self._send(stream, partition, sent[partition])
                            sent[partition] += 1

    def _send(self, stream, partition, number):
        def delivered(error, message):
            # librdkafka can conclude from a later success that a lost answer was positive. Then it knows no offset.
            if error or message.offset() not in (number, None):
                self.problems.append(f"{stream.topic}/{partition}: record {number} got {error or message.offset()}")
            else:
                self.acknowledged += 1

        self.producer.produce(stream.topic, stream.value(partition, number), partition=partition, on_delivery=delivered)

    def _consume(self):
        group = {"group.id": GROUP, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        member = Consumer({"bootstrap.servers": self.bootstrap, "session.timeout.ms": 10_000, **group, **ALERT})
        read, floor = [0] * KEPT.partitions, [0] * KEPT.partitions

        def assigned(*_):
            floor[:] = self.committed

        member.subscribe([KEPT.topic], on_assign=assigned)
        while not self.enough.is_set():
            for message in member.consume(10_000, 1.0):
                if message.error():
                    continue
                partition, offset = message.partition(), message.offset()
                # After a rebalance it may read again what it had not committed, and nothing else.
                if not floor[partition] <= offset <= read[partition]:
                    self.problems.append(f"the group is at {partition}/{offset}, not between {floor} and {read}")
                if message.value() != KEPT.value(partition, offset):
                    self.problems.append(f"the group has read {message.value()[:24]!r} at {partition}/{offset}")
                read[partition] = max(read[partition], offset + 1)
            if read != self.committed:
                self._commit(member, read)
        member.close()

    def _commit(self, member, read):
        offsets = [TopicPartition(KEPT.topic, partition, end) for partition, end in enumerate(read)]
        with contextlib.suppress(KafkaException):
            for done in member.commit(offsets=offsets, asynchronous=False):
                if not done.error:
                    self.committed[done.partition] = done.offset
