"""What a `read_committed` consumer can know of a cluster: its last stable offsets, and the records below them."""

import threading
from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, IsolationLevel, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from clients import consumer
from until import until

WITHIN = 180

# The offset, key and value of the records of each partition.
Records = dict[int, list[tuple[int, str, str]]]


def unstable(bootstrap: str, topic: str | None = None) -> dict[str, tuple[int, int]]:
    """The last stable offset and the high watermark of each partition where they differ, in one topic or in all."""
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    listed = admin.list_topics(topic, timeout=10).topics.values()
    topics = [it for it in listed if topic or not it.topic.startswith("__")]
    latest = {TopicPartition(it.topic, number): OffsetSpec.latest() for it in topics for number in it.partitions}
    if not latest:
        raise KafkaException(KafkaError(KafkaError.UNKNOWN_TOPIC_OR_PART))

    def ends(level: IsolationLevel) -> dict[str, int]:
        answers = admin.list_offsets(latest, isolation_level=level, request_timeout=10)
        return {f"{it.topic}/{it.partition}": answer.result().offset for it, answer in answers.items()}

    high, stable = ends(IsolationLevel.READ_UNCOMMITTED), ends(IsolationLevel.READ_COMMITTED)
    return {name: (stable[name], end) for name, end in high.items() if stable[name] < end}


def wait_open(bootstrap: str, topic: str) -> dict[str, tuple[int, int]]:
    """Waits until a transaction holds back records of the topic."""
    what = f"a transaction is open in {topic}"
    return until(what, lambda: unstable(bootstrap, topic), WITHIN, every=0.2, ignoring=KafkaException)


def wait_stable(bootstrap: str) -> None:
    """Waits until no transaction holds back a record."""

    def is_stable() -> bool:
        if behind := unstable(bootstrap):
            raise ValueError(behind)
        return True

    what = "every last stable offset reaches its high watermark"
    until(what, is_stable, WITHIN, every=0.5, ignoring=(KafkaException, ValueError))


def read(bootstrap: str, topic: str, isolation: str = "read_committed") -> Records:
    """Reads each partition to its end, which is the last stable offset for `read_committed`."""
    with closing(_reader(bootstrap, topic, isolation)) as reader:
        found: Records = {it.partition: [] for it in reader.assignment()}
        unread = set(found)

        def is_read() -> bool:
            unread.difference_update(_consume(reader, found))
            return not unread

        until(f"{topic} is read", is_read, WITHIN, every=0)
        return found


def values(records: Records) -> list[str]:
    return [value for partition in sorted(records) for _, _, value in records[partition]]


def count_aborted(bootstrap: str, topic: str) -> int:
    """The records that only `read_uncommitted` shows. Call it when the topic is stable."""
    return len(values(read(bootstrap, topic, "read_uncommitted"))) - len(values(read(bootstrap, topic)))


class Follower(threading.Thread):
    """Reads the committed records of a topic as they appear. Use it as a context manager."""

    def __init__(self, bootstrap: str, topic: str) -> None:
        super().__init__(name=f"follower of {topic}", daemon=True)
        self._reader = _reader(bootstrap, topic, "read_committed")
        self._enough = threading.Event()
        self._error: KafkaException | None = None
        self.records: Records = {it.partition: [] for it in self._reader.assignment()}

    def __enter__(self) -> "Follower":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._enough.set()
        self.join(WITHIN)

    def count(self) -> int:
        if self._error:
            raise self._error
        return sum(map(len, self.records.values()))

    def run(self) -> None:
        with closing(self._reader):
            try:
                while not self._enough.is_set():
                    _consume(self._reader, self.records)
            except KafkaException as error:
                self._error = error


def _reader(bootstrap: str, topic: str, isolation: str) -> Consumer:
    reader = consumer(bootstrap, {"isolation.level": isolation, "socket.timeout.ms": 10_000, "fetch.wait.max.ms": 100})

    def partitions() -> list[int]:
        return list(reader.list_topics(topic, 10).topics[topic].partitions)

    numbers = until(f"{topic} is known", partitions, WITHIN, ignoring=KafkaException)
    reader.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in numbers])
    return reader


def _consume(reader: Consumer, found: Records) -> list[int]:
    """Adds the next records to `found`. Returns the partitions whose end it has reached."""
    ended = []
    for message in reader.consume(10_000, 0.1):
        if not message.error():
            key, value = ((data or b"").decode() for data in (message.key(), message.value()))
            found[message.partition()].append((message.offset(), key, value))
        elif message.error().code() == KafkaError._PARTITION_EOF:
            ended.append(message.partition())
        else:
            raise KafkaException(message.error())
    return ended
