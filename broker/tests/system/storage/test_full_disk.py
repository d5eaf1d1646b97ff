"""Fills the small disks of three brokers, and makes room again.

A broker must refuse records before its disk is full, so that it can still take the deletion that makes room. Earlier it
wrote until a write failed, and then could not start again.
"""

import os
import shutil
import subprocess

import confluent_kafka
import pytest
import text
import verify
from clients import PythonProducer, read_all
from cluster import NOT_YET, Cluster
from stage import binary, run
from until import until

TITLE = "full disks refuse records and get room again"
SECONDS = 300
DISK_MIB = 64
FULL = "the disk is nearly full"
ROOM = "the disk has enough space for records again"


def play(stage, report):
    if os.geteuid() != 0:
        return report.skip("mounting a small disk needs root")
    cluster = Cluster(stage)
    disks = [cluster.data(broker) for broker in cluster.brokers]
    try:
        for disk in disks:
            disk.mkdir()
            run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", disk], check=True)
        _fill(cluster.start().wait_ready(), report)
    finally:
        cluster.kill_all()
        for disk in disks:
            subprocess.run(["umount", str(disk)], check=False, stderr=subprocess.DEVNULL)


def _fill(cluster, report):
    kept, big = "kept", "big"
    lines = text.numbered("kept", 2_000)
    cluster.create_topic(kept, 1)
    cluster.create_topic(big, 1)
    client = PythonProducer(cluster.bootstrap, kept, lines, 100_000)
    client.start()
    client.finish(within=30)

    written = _write_until_refused(cluster.bootstrap, big)
    report.check(f"{DISK_MIB} MiB take more than half of that", written > DISK_MIB / 2, f"{written} MiB")
    report.check("all brokers keep running", all(broker.alive for broker in cluster.brokers.values()))
    report.check("one says why", any(FULL in broker.log_since() for broker in cluster.brokers.values()))

    run([binary("broker"), "topic", "delete", big, "--bootstrap", cluster.bootstrap], check=True)
    more = text.numbered("more", 2_000)
    client = PythonProducer(cluster.bootstrap, kept, more, 100_000)
    client.start()
    client.finish(within=60)
    read = read_all(cluster.bootstrap, kept, 1)
    problems = verify.problems(read, [], complete=lines + more, sent=lines + more)
    report.check_none("after a deletion, the cluster takes records again, and has lost none", problems)
    report.check("one says so", any(ROOM in broker.log_since() for broker in cluster.brokers.values()))

    _fill_from_outside(cluster, report, kept)
    _shorten_the_retention(cluster, report, kept)


def _shorten_the_retention(cluster, report, kept):
    """The status advises this. It once deleted all records, and made no room."""
    cluster.create_topic("old", 4)
    _write_until_refused(cluster.bootstrap, "old")
    change = ["topic", "alter", "old", "--config", "retention.ms=1000", "--bootstrap", cluster.bootstrap]
    run([binary("broker"), *change], check=True)
    client = PythonProducer(cluster.bootstrap, kept, text.numbered("last", 2_000), 100_000)
    client.start()
    client.finish(within=60)
    report.check("after a shorter retention, the cluster takes records again", len(client.acknowledged) == 2_000)


def _write_until_refused(bootstrap, topic):
    """Writes batches that do not compress. Returns how many MiB were acknowledged."""
    producer = confluent_kafka.Producer(
        {"bootstrap.servers": bootstrap, "message.timeout.ms": 5_000, "linger.ms": 0, "acks": "all"}
    )
    written, refused = 0, []

    def delivered(error, message):
        nonlocal written
        if error:
            refused.append(error)
        else:
            written += len(message.value())

    while not refused:
        producer.produce(topic, os.urandom(500_000), on_delivery=delivered)
        producer.flush()
    return written // 2**20


def _fill_from_outside(cluster, report, topic):
    """Another program takes the last byte. The broker can start all the same."""
    broker = next(iter(cluster.brokers.values()))
    disk = cluster.data(next(iter(cluster.brokers)))
    broker.kill()
    other = disk / "of-another-program"
    with open(other, "wb", buffering=0) as file:
        try:
            while True:
                file.write(b"x" * 4096)
        except OSError:
            pass
    broker.start()
    cluster.wait_ready()
    report.check("the broker starts on the full disk", broker.alive, f"{shutil.disk_usage(disk).free} bytes are free")
    report.check("it has given up its ballast", not (disk / "ballast").exists())
    other.unlink()
    broker.terminate(30)
    broker.start()
    cluster.wait_ready()
    report.check("a start with room makes it anew", (disk / "ballast").exists())
    until("no copy is behind", lambda: cluster.wait_led(topic, 1), 30, ignoring=NOT_YET)
    cluster.wait_same_logs(topic, 0)


@pytest.mark.timeout(SECONDS)
def test_a_full_disk_refuses_records_and_recovers(stage, report):
    play(stage, report)
