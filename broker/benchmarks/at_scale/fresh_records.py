"""The part in which librdkafka reads records that were just produced, and that no consumer has read before."""

import tempfile
import time
from contextlib import closing
from pathlib import Path

import flow
from confluent_kafka import Consumer, KafkaException, TopicPartition
from paired import loads
from paired.side import WITHIN, Side

from .clusters import Clusters
from .comparison import Comparison, Figures
from .sweep import Shape, Sweeping

PARTITIONS = 16
STORED_BYTES = 400_000_000
# Nearly 1 MB, as in the batches of a busy librdkafka producer. Smaller writes can go through Flotilla's page cache.
RECORDS_PER_BATCH = 960
# By default, librdkafka stops fetching for a second whenever its queue is full. That pause would hide the broker.
CONSUMER_SETTINGS = {"fetch.queue.backoff.ms": 10, "group.id": "unused", "enable.auto.commit": False}
RECORDS_PER_CALL = 1000


class FreshRecords(Sweeping):
    """A producer fills a new topic with three replicas, and then librdkafka reads the whole topic."""

    def __init__(self, side: Side, stored_bytes: int) -> None:
        super().__init__(side, PARTITIONS, loads.batch(RECORDS_PER_BATCH), Shape(1))
        self.name = "consume with librdkafka"
        self._laps = max(1, stored_bytes // (PARTITIONS * len(self.batch.bytes)))
        self._records = self._laps * PARTITIONS * RECORDS_PER_BATCH
        self._bytes = self._records * loads.RECORD_BYTES

    def figures(self) -> Figures:
        """Reads the topic once, and deletes it."""
        from_disk_before = self.side.disk_read_bytes()
        sample = loads.timed(self.side, lambda: self._run(0))
        from_disk = self.side.disk_read_bytes() - from_disk_before
        self.release()

        return {
            "MB/s": sample.rate * loads.RECORD_BYTES / 1e6,
            "ms of CPU per MB": sample.serving_us * 1e3 / loads.RECORD_BYTES,
            "the client's ms of CPU per MB": sample.client_us * 1e3 / loads.RECORD_BYTES,
            "MB read from the disk": from_disk / 1e6,
        }

    def release(self) -> None:
        if self.topic:
            self.side.delete_topic(self.topic, self._bytes)
        self.topic = None

    def _fill(self) -> int:
        self.send_laps(self._laps)
        return self._records

    def _run(self, seconds: float) -> flow.Load:
        """Reads the topic at least once, and again until the time is over."""
        passes = [self._read_once()]
        while sum(passes) < seconds:
            passes.append(self._read_once())
        return flow.Load(len(passes) * self._records, sum(passes), [])

    def _read_once(self) -> float:
        """Returns the seconds from the assignment to the last record."""
        with closing(Consumer({"bootstrap.servers": self.side.bootstrap, **CONSUMER_SETTINGS})) as consumer:
            partitions = [TopicPartition(self.topic.name, number, 0) for number in range(PARTITIONS)]
            # This finds the leaders and connects to them, which is not part of the measurement.
            for partition in partitions:
                consumer.get_watermark_offsets(partition, WITHIN)

            begin = time.monotonic()
            consumer.assign(partitions)
            left = self._records
            while left:
                records = consumer.consume(min(left, RECORDS_PER_CALL), WITHIN)
                if not records:
                    raise TimeoutError(f"{left} records did not arrive within {WITHIN} s")
                if error := next(filter(None, (record.error() for record in records)), None):
                    raise KafkaException(error)
                left -= len(records)
            return time.monotonic() - begin


def measure(clusters: Clusters, comparison: Comparison) -> None:
    """librdkafka reads 400 MB of 16 partitions with three replicas, just after they were produced"""
    stored_bytes = clusters.options.scaled(STORED_BYTES)
    comparison.notes.append(
        "Each round reads a new topic. Flotilla's large writes bypass the page cache, so its records come from the disk"
        " and fill new pages of that cache, whereas Kafka's records are already there. A virtual machine that returns"
        " free memory to its host pays for the first use of each page. The rows with recycled memory exclude that cost."
    )

    def with_recycled_memory(load: FreshRecords) -> Figures:
        _recycle_memory(load.side.stage.dir, 2 * stored_bytes)
        return load.figures()

    with clusters.both() as ours:
        each = [FreshRecords(one, stored_bytes) for one in [*ours, clusters.kafka()]]
        # Only Kafka needs a warm-up. It serves one topic again and again, which is then deleted.
        clusters.warm_up(each[-1:], comparison.notes)
        comparison.take_turns("new records", each, FreshRecords.figures)
        comparison.take_turns("new records, recycled memory", each, with_recycled_memory)


def _recycle_memory(directory: Path, size: int) -> None:
    """Fills this many bytes of the page cache and frees them, so that the next free pages are backed by the host."""
    with tempfile.TemporaryFile(dir=directory) as file:
        # The file is one hole, so reading it needs no disk.
        file.truncate(size)
        while file.read(1 << 20):
            pass
