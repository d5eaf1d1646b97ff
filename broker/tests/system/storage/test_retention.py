"""Writes much more than a topic may keep, then reads from its start, also after all nodes were killed.

Earlier the logs of partitions grew until the disks were nearly full.
"""

import os

import confluent_kafka
import pytest
from clients import consumer
from cluster import NOT_YET, Cluster
from stage import binary, run
from until import until

TITLE = "old records make room for new ones"
SECONDS = 300
TOPIC = "lines"
RECORD = 500_000
KEPT_MIB = 8
WRITTEN_MIB = 320
# A replica also has the log since its last snapshots, the rest of an old segment, and the one that it writes.
DISK_MIB = 200


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    config = f"retention.bytes={KEPT_MIB * 2**20}"
    create = [binary("broker"), "topic", "create", TOPIC, "--partitions", 1, "--config", config]
    run([*create, "--bootstrap", cluster.bootstrap], check=True)
    count = WRITTEN_MIB * 2**20 // RECORD
    refused = _write(cluster.bootstrap, count)
    report.check_none(f"{WRITTEN_MIB} MiB are acknowledged", refused)

    # One more record stays, because the topic keeps at least as much as it should.
    latest = count - KEPT_MIB * 2**20 // RECORD - 1
    # Retention deletes whole blocks. A block ends once it has 1 MiB, so two more of these records can stay.
    start = until("old records are deleted", lambda: _start_from(cluster, latest - 2), 60, ignoring=NOT_YET)
    report.check(f"{KEPT_MIB} MiB stay", start <= latest, f"the topic starts at {start} of {count}")
    used = until("the disks get room", lambda: _used_if_small(cluster), 60)
    report.note(f"no disk uses more than {DISK_MIB} MiB", f"{used} MiB")
    report.check("a consumer reads all that is left", _read(cluster, count) == list(range(start, count)))

    cluster.kill_all()
    cluster.start().wait_ready()
    cluster.wait_led(TOPIC, 1)
    report.check("also after all nodes were killed", _read(cluster, count) == list(range(start, count)))


def _write(bootstrap, count):
    """Returns the errors."""
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": bootstrap, "acks": "all", "enable.idempotence": True, "log_level": 0}
    )
    refused = []

    def delivered(error, _message):
        if error:
            refused.append(str(error))

    for number in range(count):
        producer.produce(TOPIC, os.urandom(RECORD), key=str(number), on_delivery=delivered)
        if number % 16 == 15:
            producer.flush()
    producer.flush()
    return refused


def _start_from(cluster, least):
    """The first offset of the topic, if it is at least `least`."""
    reader = consumer(cluster.bootstrap)
    try:
        start, _ = reader.get_watermark_offsets(confluent_kafka.TopicPartition(TOPIC, 0), timeout=30)
        return start if start >= least else None
    finally:
        reader.close()


def _used_if_small(cluster):
    """What each broker's logs take on the disk, in MiB."""
    files = {broker: (cluster.data(broker) / "groups").rglob("*") for broker in cluster.brokers}
    used = {broker: sum(_blocks(file) for file in found) // 2048 for broker, found in files.items()}
    return used if max(used.values()) <= DISK_MIB else None


def _blocks(file):
    try:
        return file.stat().st_blocks
    except FileNotFoundError:  # The broker has just deleted it.
        return 0


def _read(cluster, end):
    """The numbers of all records from the start of the topic, which must be their offsets."""
    reader = consumer(cluster.bootstrap)
    numbers = []
    try:
        reader.assign([confluent_kafka.TopicPartition(TOPIC, 0, confluent_kafka.OFFSET_BEGINNING)])
        while not numbers or numbers[-1] < end - 1:
            message = reader.poll(60)
            if message is None or message.error():
                raise RuntimeError(f"after {numbers[-1:]}: {message and message.error()}")
            assert message.offset() == int(message.key())
            numbers.append(message.offset())
        return numbers
    finally:
        reader.close()


@pytest.mark.timeout(SECONDS)
def test_retention_deletes_old_records_and_frees_the_disk(stage, report):
    play(stage, report)
