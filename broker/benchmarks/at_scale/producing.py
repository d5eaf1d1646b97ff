"""The parts that measure producers on the disk of the target directory."""

import os
from collections.abc import Sequence
from statistics import median

import flow
from paired import loads, slow_disk

from .clusters import BROKERS, LOCAL, Clusters, Disks
from .comparison import Comparison, Figures
from .sweep import Shape, Sweeping

SLOW_SYNC_MS = 60


def slow_flush(clusters: Clusters, comparison: Comparison) -> None:
    """batches per second of one broker whose syncs take 60 ms"""
    partitions = 100
    shape = Shape(partitions, connections=32)
    batch = flow.Batch(os.urandom(100), 1)
    offered = shape.batches_per_request * shape.in_flight * shape.connections
    comparison.notes.append(
        f"One broker leads all {partitions} partitions. The producers keep {offered:,} batches in flight, each with one"
        " record of 100 bytes."
    )

    with clusters.both(disks=Disks(SLOW_SYNC_MS)) as sides:
        each = [Sweeping(one, partitions, batch, shape, on_one_broker=True) for one in sides]
        _compare(f"syncs of {SLOW_SYNC_MS} ms", each, clusters, comparison)


def single(clusters: Clusters, comparison: Comparison) -> None:
    """the latency and the CPU of one record at a time"""
    with clusters.both() as sides:
        _compare("one record at a time", [loads.ProduceSingly(one) for one in sides], clusters, comparison)


def with_tls(clusters: Clusters, comparison: Comparison) -> None:
    """producing large batches with TLS"""
    comparison.notes.append("Our brokers also encrypt what they replicate. Kafka's brokers replicate without TLS.")

    with clusters.both(is_encrypted=True) as ours:
        sides = [*ours, clusters.kafka(is_encrypted=True)]
        each = [loads.Produce(one, 16, loads.batch(loads.LARGE)) for one in sides]
        _compare("TLS, 512 KiB", each, clusters, comparison)
        each[-1].release()


def acks_one(clusters: Clusters, comparison: Comparison) -> None:
    """one record at a time with acks=1, on the local disk and on the slow disk"""
    comparison.notes.append(
        "With acks=1, our brokers still wait until a majority has synced the record. Kafka waits for no sync and no"
        " follower, so it runs on the local disk in all rows."
    )
    shape = Shape(1, in_flight=1, acks=1)
    kafka = Sweeping(clusters.kafka(), 1, loads.batch(1), shape)
    clusters.warm_up([kafka], comparison.notes)

    def run(load: Sweeping) -> Figures:
        sample = load.sample(clusters.options.seconds / 2)
        return {loads.P50: median(sample.latencies) * 1e3, loads.CPU: sample.serving_us}

    for title, disks in (("local disk", LOCAL), ("slow disk", Disks(slow_disk.SYNC_MS))):
        with clusters.both(disks=disks) as sides:
            ours = [Sweeping(one, 1, loads.batch(1), shape) for one in sides]
            clusters.warm_up(ours, comparison.notes)
            comparison.take_turns(f"acks=1, {title}", [*ours, kafka], run)


def active_partitions(clusters: Clusters, comparison: Comparison) -> None:
    """producing batches of 2 KiB to 1,000 partitions"""
    partitions = clusters.options.scaled(1000, len(BROKERS))

    with clusters.both() as ours:
        each = [Sweeping(one, partitions, loads.batch(2), Shape(100)) for one in [*ours, clusters.kafka()]]
        _compare(f"{partitions:,} partitions, 2 KiB", each, clusters, comparison)


def _compare(title: str, each: Sequence[loads.Load], clusters: Clusters, comparison: Comparison) -> None:
    clusters.warm_up(each, comparison.notes)
    comparison.take_turns(title, each, lambda load: load.report(load.sample(clusters.options.seconds)))
