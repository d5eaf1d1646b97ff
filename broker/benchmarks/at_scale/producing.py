"""The parts that measure producers on the disk of the target directory."""

from collections.abc import Sequence
from statistics import median

from paired import loads, slow_disk

from .clusters import BROKERS, LOCAL, Clusters, Disks
from .comparison import Comparison, Figures
from .sweep import Shape, Sweeping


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
