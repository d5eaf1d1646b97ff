"""Measures backups and tiered storage against `rclone serve s3` on this machine, whose CPU is not counted.

The topics for reads have one replica, to leave the disk to the store.
"""

import itertools
import json
import os
import statistics
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import stores
from beside_kafka import spread
from cluster import Cluster
from linked import flotilla
from stage import Stage, run
from stores import KEY, SECRET, Rclone
from until import until

PARTS = ("produce", "read")
WITHIN = 900
LOAD_SECONDS, PARTITIONS = 15, 10
TIERED = ("--config=remote.storage.enable=true", "--config=segment.bytes=16000000")

Rows = Iterator[tuple[str, float, float]]


def measure(rounds: int, scale: float, parts: Collection[str]) -> str:
    """Returns a table of medians, with the minimum and the maximum in brackets. `scale` multiplies the gigabytes."""
    if not stores.install():
        raise SystemExit("missing: micromamba")

    figures: dict[str, list[float]] = {}
    baselines: dict[str, list[float]] = {}
    for part, number in itertools.product(parts, range(rounds)):
        for what, figure, baseline in _round(part, number, scale):
            figures.setdefault(what, []).append(figure)
            baselines.setdefault(what, []).append(baseline)
            print(f"<!-- {what}: {figure:,.1f} and {baseline:,.1f} -->", flush=True)

    lines = ["| | figure | compared with | ratio |", "|---|---|---|---|"]
    for what, values in figures.items():
        ratio = statistics.median(values) / statistics.median(baselines[what])
        lines.append(f"| {what} | {spread(values)} | {spread(baselines[what])} | {ratio:.2f} |")
    return "\n".join(lines)


def _round(part: str, number: int, scale: float) -> Rows:
    if part == "produce":
        return _producing(is_bucket_first=number % 2 == 0)
    return _reading(int(5_000 * scale))


def _timed(work: Callable[[], object]) -> float:
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


def _peak(cluster: Cluster) -> float:
    return float(max(broker.status("VmHWM") for broker in cluster.brokers.values()) * 1024 / 1e6)


def _producing(is_bucket_first: bool) -> Rows:
    found: dict[bool, tuple[float, ...]] = {}
    for has_bucket in (is_bucket_first, not is_bucket_first):
        with Stage("bench") as stage:
            cluster = Rclone(stage).give_to(Cluster(stage), "5m") if has_bucket else Cluster(stage)
            cluster.start().wait_ready()
            os.sync()
            result = json.loads(
                flotilla(cluster.bootstrap, "bench", "--seconds", LOAD_SECONDS, "--partitions", 3, "--json")
            )
            cpu = sum(node.cpu_seconds() for node in cluster.nodes.values()) / result["records"] * 1e6
            uploaded = sum(stores.metric(cluster, "flotilla_bucket_uploaded_bytes_total")) / (result["records"] * 1024)
            print(f"<!-- {result}, {uploaded:.0%} uploaded -->", flush=True)
            found[has_bucket] = (cpu, result["latency-ms"]["p99"], result["records"] / LOAD_SECONDS, _peak(cluster))

    names = ("servers' CPU per record, µs", "p99, ms", "records/s", "a broker's memory, MB")
    for name, ours, other in zip(names, found[True], found[False], strict=True):
        yield f"producing with and without a bucket: {name}", ours, other


def _fill_bucket(cluster: Cluster, megabytes: int) -> None:
    """In portions, so that the disks never have much."""
    for done in range(0, megabytes, 1_000):
        for partition in range(PARTITIONS):
            stores.fill(cluster.bootstrap, f"large -p {partition}", min(1_000, megabytes - done) // PARTITIONS)
        until("the disks drop it", lambda: max(stores.metric(cluster, "flotilla_log_bytes")) == 0, WITHIN, every=0.5)


def _reading(megabytes: int) -> Rows:
    with Stage("bench") as stage:
        bucket = Rclone(stage)
        cluster = bucket.give_to(Cluster(stage), "5s").start().wait_ready()
        stores.wait_bucket(cluster)
        sizes = ("--partitions", PARTITIONS, "--replicas", 1, "--config=local.retention.bytes=0")
        flotilla(cluster.bootstrap, "topic", "create", "large", *sizes, *TIERED)
        _fill_bucket(cluster, megabytes)
        os.sync()
        names = [file.relative_to(bucket.files) for file in bucket.files.glob("*/partitions/*/*")]
        curl = ["curl", "-fsS", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{KEY}:{SECRET}"]

        def get(part: int) -> None:
            urls = (f"{bucket.url}/{name}".replace(" ", "%20") for name in names[part::4])
            run([*curl, *(word for url in urls for word in ("-o", os.devnull, url))], within=WITHIN, check=True)

        with ThreadPoolExecutor(4) as pool:
            plain = megabytes / _timed(lambda: list(pool.map(get, range(4))))
        # With a full queue, librdkafka pauses for a second.
        queue = ["-X", "queued.min.messages=10000000", "-X", "queued.max.messages.kbytes=2000000"]
        reader = ["kcat", "-C", "-e", "-q", "-f", "", "-b", cluster.bootstrap, "-t", "large", *queue]
        yield "a consumer and plain GETs, MB/s", megabytes / _timed(partial(run, reader, WITHIN, check=True)), plain
        yield (
            "`restore --check` and plain GETs, MB/s",
            megabytes / _timed(partial(run, bucket.argv("--check"), WITHIN, check=True)),
            plain,
        )
        print(f"<!-- a broker's memory: {_peak(cluster):.0f} MB -->", flush=True)
        for node in cluster.nodes.values():
            node.kill()
        with Stage("bench") as own:
            restore = bucket.argv("--bootstrap", Cluster(own).start().wait_ready().bootstrap)
            yield "a restore and plain GETs, MB/s", megabytes / _timed(partial(run, restore, WITHIN, check=True)), plain
