"""The parts in which brokers have volumes of their own. Each round covers whole folds of the journal."""

import os
import time
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean, median, quantiles

from paired import loads, slow_disk
from paired.volume import BUDGET

from .clusters import BROKERS, Clusters, Disks, broker, journal_bytes
from .comparison import Comparison, Figures
from .folds import Folds
from .sweep import Shape, Sweep, Sweeping

MIB = 1 << 20
GIB = 1 << 30
# A file of the journal grows up to a two-hundredth of its volume. On this volume it can reach its limit of 512 MiB.
LARGE_VOLUME_BYTES = 110 * GIB
# With larger journals, five rounds of whole folds on three volumes would need more than 20 GB.
BUDGET_VOLUME_BYTES = 32 * GIB
MIN_VOLUME_BYTES = 4 * GIB


@dataclass(frozen=True)
class Window:
    """What happened between the ends of two folds. The writes are the mean of the volumes."""

    seconds: float
    folds: int
    produced_bytes: int
    refused_batches: int
    write_requests: float
    written_bytes: float
    # If the cores were hardly idle, they have limited the rate, and not the volumes.
    idle_share: float

    @property
    def produced_mb_per_second(self) -> float:
        return self.produced_bytes / 1e6 / self.seconds


def writes(clusters: Clusters, comparison: Comparison) -> None:
    """write requests, written bytes and memory of a broker with 4,000 active replicas"""
    options = clusters.options
    partitions = options.scaled(4000)
    disks = Disks(on_volumes=[1], volume_bytes=options.scaled(LARGE_VOLUME_BYTES, MIN_VOLUME_BYTES))
    comparison.notes.append(
        f"One broker leads all partitions, on a volume of {disks.volume_bytes / GIB:.0f} GiB without a budget."
    )

    def run(load: Sweeping) -> Figures:
        process = broker(load.side)
        # This resets the peak of the resident memory.
        Path(f"/proc/{process.pid}/clear_refs").write_text("5")
        window = _run_over_folds(clusters, load)
        return {
            **_costs(window),
            "peak memory in MB": process.status("VmHWM") * 1024 / 1e6,
            **_circumstances(load, window),
        }

    with clusters.both(disks=disks) as sides:
        each = [Sweeping(one, partitions, loads.batch(2), Shape(100, in_flight=2), on_one_broker=True) for one in sides]
        _warm_up(clusters, each, comparison)
        comparison.take_turns(f"{partitions:,} replicas, 2 KiB", each, run)


def budget(clusters: Clusters, comparison: Comparison) -> None:
    """the rate of 1,000 partitions on slow volumes with a budget"""
    partitions = clusters.options.scaled(1000, len(BROKERS))

    def run(load: Sweeping) -> Figures:
        window = _run_over_folds(clusters, load)
        allowed = BUDGET.bytes_per_second / (window.written_bytes / window.produced_bytes)
        return {
            "share of the rate that the bandwidth allows": window.produced_bytes / window.seconds / allowed,
            "write requests/s of a volume": window.write_requests / window.seconds,
            **_costs(window),
            **_circumstances(load, window),
        }

    with clusters.both(disks=_with_budget(clusters, comparison)) as sides:
        each = [Sweeping(one, partitions, loads.batch(16), Shape(32)) for one in sides]
        _warm_up(clusters, each, comparison)
        comparison.take_turns(f"{partitions:,} partitions, 16 KiB", each, run)


def p99(clusters: Clusters, comparison: Comparison) -> None:
    """single records beside 100 busy partitions, on slow volumes with a budget"""
    seconds = clusters.options.seconds
    partitions = clusters.options.scaled(100, len(BROKERS))

    def run(load: Sweeping) -> Figures:
        singly = single_records[load.side.name]
        alone = median(singly.sample(seconds / 2).latencies) * 1e3

        with load.sweep() as busy, singly.sweep() as single:
            Folds(load.side, busy).lead_in()
            first = len(single.latencies)
            # A p99 needs hundreds of records.
            window = _next_window(clusters, load, busy, 2 * seconds)
            beside = [latency * 1e3 for latency in single.latencies[first:]]

        slowest = quantiles(beside, n=100, method="inclusive")[-1]
        return {
            "p50 alone in ms": alone,
            "p50 beside the load in ms": median(beside),
            "p99 beside the load in ms": slowest,
            "p99 / p50 alone": slowest / alone,
            "p99 / p50 beside the load": slowest / median(beside),
            "single records": len(beside),
            "single records refused by former leaders": single.refused,
            **_circumstances(load, window),
        }

    with clusters.both(disks=_with_budget(clusters, comparison)) as sides:
        single_records = {one.name: Sweeping(one, 1, loads.batch(1), Shape(1, in_flight=1)) for one in sides}
        # About two batches are in flight in each of 100 partitions.
        each = [Sweeping(one, partitions, loads.batch(64), Shape(1, in_flight=32, connections=2)) for one in sides]
        _warm_up(clusters, each, comparison)

        for load in each:
            full = _run_over_folds(clusters, load).produced_mb_per_second
            load.shape = replace(load.shape, batches_per_second=full / 2 * 1e6 / len(load.batch.bytes))
            comparison.notes.append(f"{load.side.name} accepts at most {full:.1f} MB/s, and is offered half of that.")
        comparison.take_turns(f"beside {partitions} partitions, 64 KiB", each, run)


def _with_budget(clusters: Clusters, comparison: Comparison) -> Disks:
    size = clusters.options.scaled(BUDGET_VOLUME_BYTES, MIN_VOLUME_BYTES)
    comparison.notes.append(
        f"Each of three brokers has a volume of {size / GIB:.0f} GiB with the latency of the slow disk, and a budget of"
        f" {BUDGET.requests_per_second:,} requests and {BUDGET.bytes_per_second // MIB} MiB a second."
    )
    return Disks(slow_disk.SYNC_MS, BROKERS, size, BUDGET)


def _warm_up(clusters: Clusters, each: list[Sweeping], comparison: Comparison) -> None:
    for load in each:
        with load.sweep() as sweep:
            Folds(load.side, sweep).warm_up(clusters.options.seconds, comparison.notes)


def _run_over_folds(clusters: Clusters, load: Sweeping) -> Window:
    with load.sweep() as sweep:
        Folds(load.side, sweep).lead_in()
        return _next_window(clusters, load, sweep, clusters.options.seconds)


def _next_window(clusters: Clusters, load: Sweeping, sweep: Sweep, least_seconds: float) -> Window:
    volumes = clusters.volumes[load.side.name]
    before = [volume.writes() for volume in volumes]
    produced = sweep.acknowledged_bytes
    refused = sweep.refused
    idle = _idle_seconds()
    begin = time.monotonic()

    folds = Folds(load.side, sweep).wait(least_seconds)

    seconds = time.monotonic() - begin
    pairs = [(volume.writes(), earlier) for volume, earlier in zip(volumes, before, strict=True)]
    return Window(
        seconds=seconds,
        folds=folds,
        produced_bytes=sweep.acknowledged_bytes - produced,
        refused_batches=sweep.refused - refused,
        write_requests=fmean(now.requests - earlier.requests for now, earlier in pairs),
        written_bytes=fmean(now.bytes - earlier.bytes for now, earlier in pairs),
        idle_share=(_idle_seconds() - idle) / seconds,
    )


def _idle_seconds() -> float:
    """How long a core of this machine has been idle or has waited for a disk, as the mean of the cores."""
    ticks = Path("/proc/stat").read_text().split()[4:6]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK") / os.cpu_count()


def _costs(window: Window) -> Figures:
    return {
        "write requests per MB": window.write_requests / (window.produced_bytes / 1e6),
        "bytes written per byte": window.written_bytes / window.produced_bytes,
    }


def _circumstances(load: Sweeping, window: Window) -> Figures:
    return {
        "MB/s": window.produced_mb_per_second,
        "batches refused by former leaders": window.refused_batches,
        "idle share of the cores": window.idle_share,
        "folds in a round": window.folds,
        "MiB in both files of the journal": journal_bytes(load.side) / MIB,
    }
