"""Unmodified Kafka clients: kcat, librdkafka through confluent-kafka, kafka-python, and Apache Kafka's own consumer.

Each producer runs in its own thread and sends lines at a fixed rate, so that a test can break the cluster meanwhile. Each
member of a consumer group is a process.
"""

import json
import os
import shutil
import subprocess
import sys
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from kafka import KafkaProducer

from stage import run, target_directory
from until import until

# Long enough to restart a whole cluster. The tests require an acknowledgement for every line.
DELIVERY_TIMEOUT_MS = 180_000
# Find a new leader quickly. By default the client waits up to a second between requests for Metadata.
EAGER = {
    "retry.backoff.ms": 20,
    "retry.backoff.max.ms": 100,
    "reconnect.backoff.ms": 20,
    "reconnect.backoff.max.ms": 100,
    "topic.metadata.refresh.fast.interval.ms": 50,
}
_MEMBER = Path(__file__).resolve().parent / "member.py"
_MEMBER_IN_JAVA = _MEMBER.with_name("java") / "Member.java"
_JARS = target_directory() / "e2e/java"


def group_clients():
    """The clients that can be a `Member`."""
    has_java = _JARS.exists() and shutil.which("java")
    return ["librdkafka", "kafka-python", *(["java"] if has_java else [])]


@dataclass
class Acknowledged:
    """One acknowledged record. Times are those of time.monotonic()."""

    partition: int
    offset: int
    line: str
    sent: float
    at: float


class Pace:
    """Limits the rate of lines."""

    def __init__(self, per_second):
        self.per_second = per_second
        self.begin = time.monotonic()
        self.count = 0

    def next(self):
        self.count += 1
        due = self.begin + self.count / self.per_second
        ahead = due - time.monotonic()
        if ahead > 0.005:
            time.sleep(ahead)


class LineProducer(threading.Thread):
    """Sends lines and records each acknowledgement with its offset. Subclasses have the client."""

    def __init__(self, topic, lines, per_second, partition=None):
        super().__init__(name="python-producer", daemon=True)
        self.topic = topic
        self.lines = lines
        self.pace_per_second = per_second
        self.partition = partition
        self.acknowledged = []
        self.failed = []
        self.error = None
        self.enough = threading.Event()

    def run(self):
        try:
            pace = Pace(self.pace_per_second)
            for line in self.lines:
                if self.enough.is_set():
                    break
                pace.next()
                self._send(line)
            self._flush()
        except Exception as error:  # `finish` raises it in the thread of the test.
            # The reason of a fatal error of librdkafka is only in its notices.
            error.add_note(f"notices of the client: {getattr(self, 'notices', [])[-3:]}")
            self.error = error

    def stop(self):
        """Sends no further lines. `finish` waits for those already sent."""
        self.enough.set()

    def finish(self, within):
        self.join(within)
        if self.error is not None:
            raise self.error
        if self.is_alive():
            raise TimeoutError(
                f"the Python producer still waits for acknowledgements after {within} s; "
                f"{len(self.acknowledged)} came, {len(self.failed)} failed"
            )

    def first_after(self, moment, partition=None):
        """The first acknowledgement of a record that was sent after that moment, or None.

        The killed leader may still have answered earlier records.
        """
        later = (
            ack for ack in list(self.acknowledged) if ack.sent > moment and partition in (None, ack.partition)
        )
        return min(later, key=lambda ack: ack.at, default=None)

    def longest_silence(self):
        """The longest time in seconds between two acknowledgements."""
        times = sorted(ack.at for ack in self.acknowledged)
        return max((after - before for before, after in zip(times, times[1:])), default=0.0)


class PythonProducer(LineProducer):
    """librdkafka as an idempotent producer with acks=all."""

    def __init__(self, bootstrap, topic, lines, per_second, config=None, partition=None):
        super().__init__(topic, lines, per_second, partition)
        self.notices = []
        self.producer = Producer(
            {
                "bootstrap.servers": bootstrap,
                "acks": "all",
                "enable.idempotence": True,
                "linger.ms": 2,
                "message.timeout.ms": DELIVERY_TIMEOUT_MS,
                "log_level": 0,
                "error_cb": lambda error: self.notices.append(str(error)),
                **EAGER,
                **(config or {}),
            }
        )

    def _send(self, line):
        sent = time.monotonic()

        def delivered(error, message):
            if error is not None:
                self.failed.append((line, str(error)))
            else:
                self.acknowledged.append(
                    Acknowledged(message.partition(), message.offset(), line, sent, time.monotonic())
                )

        where = {} if self.partition is None else {"partition": self.partition}
        while True:
            try:
                self.producer.produce(self.topic, line.encode(), on_delivery=delivered, **where)
                break
            except BufferError:  # The queue is full: the cluster is behind.
                self.producer.poll(0.05)
        self.producer.poll(0)

    def _flush(self):
        self.producer.flush(DELIVERY_TIMEOUT_MS / 1000 + 10)


class KafkaPythonProducer(LineProducer):
    """kafka-python as an idempotent producer with acks=all."""

    def __init__(self, bootstrap, topic, lines, per_second):
        super().__init__(topic, lines, per_second)
        self.producer = KafkaProducer(
            bootstrap_servers=bootstrap.split(","),
            acks="all",
            enable_idempotence=True,
            linger_ms=2,
            max_block_ms=DELIVERY_TIMEOUT_MS,
            delivery_timeout_ms=DELIVERY_TIMEOUT_MS,
        )

    def _send(self, line):
        sent = time.monotonic()

        def delivered(found):
            self.acknowledged.append(Acknowledged(found.partition, found.offset, line, sent, time.monotonic()))

        future = self.producer.send(self.topic, line.encode())
        future.add_callback(delivered)
        future.add_errback(lambda error: self.failed.append((line, str(error))))

    def _flush(self):
        self.producer.flush(DELIVERY_TIMEOUT_MS / 1000 + 10)


class KcatProducer(threading.Thread):
    """`kcat -P -l FILE`, where FILE is a pipe that this thread feeds."""

    def __init__(self, stage, bootstrap, topic, lines, per_second):
        super().__init__(name="kcat-producer", daemon=True)
        self.lines = lines
        self.pace_per_second = per_second
        self.book = stage.dir / "book.txt"
        os.mkfifo(self.book)
        eager = [
            part
            for key in ("retry.backoff.ms", "reconnect.backoff.ms", "reconnect.backoff.max.ms")
            for part in ("-X", f"{key}={EAGER[key]}")
        ]
        self.process = stage.process(
            "kcat",
            [
                "kcat",
                "-b",
                bootstrap,
                "-P",
                "-t",
                topic,
                "-X",
                "enable.idempotence=true",
                "-X",
                "acks=all",
                "-X",
                f"message.timeout.ms={DELIVERY_TIMEOUT_MS}",
                *eager,
                "-l",
                self.book,
            ],
        )
        self.fed = 0
        self.process.start()

    def run(self):
        try:
            with open(self.book, "w", encoding="utf-8", buffering=1) as pipe:
                pace = Pace(self.pace_per_second)
                for line in self.lines:
                    pace.next()
                    pipe.write(line + "\n")
                    self.fed += 1
        except BrokenPipeError:
            pass  # kcat has ended. Its exit status says why.

    def finish(self, within):
        """The exit status: 0 means that every line was acknowledged."""
        try:
            return self.process.child.wait(within)
        except subprocess.TimeoutExpired:
            raise TimeoutError(
                f"kcat still runs after {within} s: {self.process.log_since()[-300:]}"
            ) from None


class Member:
    """A member of a consumer group, in a process of its own. See member.py."""

    def __init__(self, stage, bootstrap, client, group, topic, name):
        self.notes = stage.dir / f"{name}.notes"
        program = ["java", "-cp", f"{_JARS}/*", _MEMBER_IN_JAVA] if client == "java" else [sys.executable, _MEMBER, client]
        self.process = stage.process(name, [*program, bootstrap, group, topic, self.notes])
        self.process.start()

    def read_notes(self):
        """Its notes in order. Ignores a line that it has not finished."""
        if not self.notes.exists():
            return []
        return [json.loads(line) for line in self.notes.read_text().split("\n")[:-1]]

    @property
    def assigned(self):
        """The partitions that it reads now."""
        last = [note["assigned"] for note in self.read_notes() if "assigned" in note]
        return set(last[-1]) if last else set()

    @property
    def rebalances(self):
        return sum("assigned" in note for note in self.read_notes())

    @property
    def commits(self):
        return sum("committed" in note for note in self.read_notes())


def consumer(bootstrap, config=None):
    # librdkafka requires a group id. This consumer does not join the group or commit to it.
    return Consumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": "reader",
            "enable.auto.commit": False,
            "auto.offset.reset": "error",
            "enable.partition.eof": True,
            "check.crcs": True,
            "log_level": 0,
            **EAGER,
            **(config or {}),
        }
    )


def _end(bootstrap, topic, partition):
    """The partition's high watermark, as text, so that 0 is an answer too.

    Another client asks each time. One that has met a partition without a leader does not ask for it again.
    """
    reader = consumer(bootstrap)
    try:
        low, high = reader.get_watermark_offsets(TopicPartition(topic, partition), timeout=30)
        assert low == 0, f"{topic}/{partition} starts at {low}"
        return str(high)
    finally:
        reader.close()


def read_all(bootstrap, topic, partitions, within=120):
    """Reads all records up to the high watermark. Returns a list of (offset, line) for each partition."""
    ends = {
        partition: until(
            f"{topic}/{partition} has a leader", lambda: _end(bootstrap, topic, partition), 30, ignoring=KafkaException
        )
        for partition in range(partitions)
    }
    ends = {partition: int(end) for partition, end in ends.items()}
    reader = consumer(bootstrap)
    try:
        reader.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in ends])
        read = {partition: [] for partition in ends}
        unread = {partition for partition, end in ends.items() if end > 0}
        deadline = time.monotonic() + within
        while unread:
            if time.monotonic() > deadline:
                raise TimeoutError(
                    f"{topic}: not read to the end within {within} s: "
                    f"{ {p: (len(read[p]), ends[p]) for p in unread} } (read, high watermark)"
                )
            for message in reader.consume(10_000, timeout=0.2):
                if message.error():
                    if message.error().code() != KafkaError._PARTITION_EOF:
                        raise RuntimeError(f"{topic}/{message.partition()}: {message.error()}")
                    continue
                partition = message.partition()
                read[partition].append((message.offset(), message.value().decode()))
                if message.offset() >= ends[partition] - 1:
                    unread.discard(partition)
        return read
    finally:
        reader.close()


def read_all_with_kcat(bootstrap, topic, within=120):
    """Like `read_all`, but with `kcat -C -e`. Omits partitions without records."""
    done = run(
        ["kcat", "-b", bootstrap, "-C", "-t", topic, "-o", "beginning", "-e", "-q", "-f", "%p %o %s\\n"],
        within=within,
        check=True,
    )
    read = {}
    for row in done.stdout.split("\n"):
        if row:
            partition, offset, line = row.split(" ", 2)
            read.setdefault(int(partition), []).append((int(offset), line))
    return read
