"""Counts what the nodes use and what the cluster remembers, and compares two periods."""

import os
import shutil
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from statistics import fmean

from aging.churn import EVENTS, PARTITIONS
from cluster import Cluster
from raw_client import Client
from report import Report
from stage import http_get

GROWTH = 1.1
# DescribeProducers may list no more than 1,000 producers of a partition, so a leak can look flat there.
PRODUCERS_MAX = 500

Census = dict[str, float]


def take(cluster: Cluster, client: Client) -> Census:
    census = {f"node {node}: {name}": value for node in cluster.nodes for name, value in _of_node(cluster, node)}
    return census | dict(_of_cluster(cluster, client))


def _of_node(cluster: Cluster, node: int) -> Iterator[tuple[str, float]]:
    process, disk = cluster.nodes[node], cluster.data(node).parent
    yield "memory, MiB", process.status("RssAnon") / 1024
    yield "disk, MiB", shutil.disk_usage(disk).used / 2**20
    yield "snapshots, KiB", _bytes(disk, "*/groups/*/*.state") / 1024
    yield "folders of replicas", len(list(disk.glob("*/groups/*")))
    yield "descriptors", len(os.listdir(f"/proc/{process.pid}/fd"))
    yield "threads", process.status("Threads")


def _bytes(directory: Path, pattern: str) -> int:
    total = 0
    for folder in directory.glob(os.path.dirname(pattern)):
        with suppress(FileNotFoundError):  # The node has removed it meanwhile.
            total += sum(file.stat().st_size for file in folder.glob(os.path.basename(pattern)))
    return total


def _of_cluster(cluster: Cluster, client: Client) -> Iterator[tuple[str, float]]:
    """These show a leak long before the memory does."""
    producers = 0
    for index in range(PARTITIONS):
        topics = [{"Name": EVENTS, "PartitionIndexes": [index]}]
        response = client.ask_leader(EVENTS, index, "DescribeProducers", 0, Topics=topics)
        producers += len(response["Topics"][0]["Partitions"][0]["ActiveProducers"])
    yield "producers of a partition", producers / PARTITIONS
    yield "transactional ids", sum(len(it["TransactionStates"]) for it in client.ask_each("ListTransactions", 1))
    kinds = Counter(group["GroupType"] for it in client.ask_each("ListGroups", 5) for group in it["Groups"])
    for kind in ("classic", "consumer", "share"):
        yield f"{kind} groups", kinds[kind]
    addresses = [*map(cluster.queue, cluster.brokers), *map(cluster.http, cluster.managers)]
    yield "lines of metrics", sum(http_get(f"http://{it}/metrics", 30)[1].count("\n") for it in addresses)


def compare(report: Report, periods: Sequence[Sequence[Census]]) -> None:
    """Prints the means of the periods that end after each quarter, and checks the last against the second."""
    print("| | after a quarter | at half time | after three quarters | at the end | change |\n" + "|---" * 6 + "|")
    means = {name: [fmean(census[name] for census in period) for period in periods] for name in periods[0][0]}
    for name, values in means.items():
        change = f"{values[3] / values[1] - 1:+.1%}" if values[1] else "-"
        print(f"| {name} | {' | '.join(f'{value:,.1f}' for value in values)} | {change} |")
    for name, (_, half, _, end) in means.items():
        report.check(f"{name} grows by 10 % at most", end <= GROWTH * half, f"{half:,.1f}, then {end:,.1f}")
    report.check("a partition knows only recent producers", means["producers of a partition"][3] < PRODUCERS_MAX)
