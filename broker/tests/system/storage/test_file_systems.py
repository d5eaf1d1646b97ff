"""Writes small, medium and large records on several file systems, and cuts the power of all brokers at once.

Those records take the three ways to the disk: the journal, the journal for several groups at once, and direct writes to
segments. ramfs refuses direct I/O. It and tmpfs cannot lose power, so there the brokers are only killed.
"""

import itertools
import os
import random
import re
import shutil
import time
import zlib
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from confluent_kafka import Producer, TopicPartition

from clients import EAGER, consumer
from cluster import Cluster
from soak.disk import Disk, cut_power
from stage import Stage, run

TOPIC, PARTITIONS = "mixed", 8
SIZES = (100, 100, 3_000, 40_000, 40_000, 300_000, 700_000)
CUTS, BYTES_BETWEEN_CUTS = 3, 40 << 20


@pytest.mark.needs("root")
@pytest.mark.timeout(400)
def test_each_file_system_keeps_records_through_power_cuts(report):
    for kind in ("ext4", "xfs", "tmpfs", "ramfs"):
        if kind == "xfs" and not shutil.which("mkfs.xfs"):
            report.skip("XFS, because mkfs.xfs is missing: apt-get install xfsprogs")
            continue
        with Stage(f"file-systems-{kind}") as stage, ExitStack() as mounts:
            cluster = Cluster(stage)
            disks = [disk for node in cluster.brokers if (disk := _mount(kind, cluster, node, mounts))]
            mounts.callback(stage.kill_all)
            _cut_repeatedly(cluster.start().wait_ready(), disks, kind, report)


def _mount(kind, cluster, node, mounts):
    path = cluster.data(node)
    if kind in ("tmpfs", "ramfs"):
        path.mkdir()
        run(["mount", "-t", kind, kind, path], check=True)
        mounts.callback(run, ["umount", path])
        return None
    disk = Disk(path, kind)
    disk.hold(cluster.brokers[node])
    mounts.callback(disk.unmount)
    return disk


def _cut_repeatedly(cluster, disks, kind, report):
    cluster.create_topic(TOPIC, PARTITIONS)
    acknowledged, direct = {}, set()
    for cut in range(CUTS):
        cluster.wait_led(TOPIC, PARTITIONS)
        producer = _produce(cluster, random.Random(cut), acknowledged)
        direct |= {found for broker in cluster.brokers.values() for found in _opened_directly(broker.pid)}
        cut_power(disks, cluster.brokers.values())
        producer.poll(0)
        producer.purge()
        del producer
        for disk in disks:
            disk.unmount()
            disk.mount()
        for broker in cluster.brokers.values():
            broker.start()
    cluster.wait_led(TOPIC, PARTITIONS)
    # tmpfs accepts the flag only since Linux 6.6.
    expected = {"ramfs": [set()], "tmpfs": [set(), {"journal", "groups"}]}.get(kind, [{"journal", "groups"}])
    report.check(f"{kind}: the journal and the segments are written directly, if it can", direct in expected, direct)
    missing = _missing(cluster, acknowledged)
    report.check_none(f"{kind}: all {len(acknowledged)} acknowledged records are there, unchanged", missing)
    damage = [line for it in cluster.brokers.values() for line in re.findall(r".*(?:damage|doubt).*", it.log_since())]
    report.check_none(f"{kind}: no broker takes a cut for damage", damage)


def _produce(cluster, rng, acknowledged):
    """Notes the checksum of each acknowledged record by partition and offset. Returns while records are in flight."""
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 1, "log_level": 0, **EAGER})
    sent = done = 0

    def delivered(error, message):
        nonlocal done
        if not error:
            done += len(message.value())
            acknowledged[message.partition(), message.offset()] = zlib.crc32(message.value())

    while done < BYTES_BETWEEN_CUTS:
        size = rng.choice(SIZES)
        for partition in range(PARTITIONS):
            producer.produce(TOPIC, rng.randbytes(size + partition), partition=partition, on_delivery=delivered)
            sent += size
        # Mostly one size is in flight, so that flushes differ.
        while sent - done > PARTITIONS * size:
            producer.poll(0.1)
    return producer


def _opened_directly(pid):
    """Yields "journal" or "groups" for each file there that the process has open with O_DIRECT."""
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(OSError):  # It is closed meanwhile.
            flags = re.search(r"flags:\s+(\d+)", Path(f"/proc/{pid}/fdinfo/{descriptor.name}").read_text())[1]
            if int(flags, 8) & os.O_DIRECT:
                yield from {"journal", "groups"} & set(descriptor.readlink().parts)


def _missing(cluster, acknowledged):
    reader, left, end = consumer(cluster.bootstrap), dict(acknowledged), time.monotonic() + 60
    reader.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    while left and time.monotonic() < end:
        for message in reader.consume(100, 0.2):
            if not message.error() and left.get((message.partition(), message.offset())) == zlib.crc32(message.value()):
                del left[message.partition(), message.offset()]
    reader.close()
    return [f"partition {partition}, offset {offset}" for partition, offset in itertools.islice(left, 10)]
