"""All three nodes lose power at once, again and again, on disks that drop or tear the writes that were not flushed.

Then the test is tested: it must fail when strace skips the syncs of the journal, or those of the segments.
`E2E_CUTS` is the number of cuts.
"""

import os
import random
import threading
from collections.abc import Sequence
from contextlib import ExitStack, closing

import pytest
from confluent_kafka import KafkaError, Message, Producer

from clients import EAGER
from cluster import Cluster, ThreeNodes
from raw_client import Client, Refused
from report import Report
from soak.disk import Disk, cut_power
from stage import Stage
from strace import Attached
from system.harness.node import ready_line
from until import TimedOut, until

CUTS = int(os.environ.get("E2E_CUTS", 20))
TOPIC, PARTITIONS = "numbers", 4
# Small records are durable only through the journal. Large ones go to their segments, whose syncs flush the whole disk.
SMALL, MIXED, LARGE = (100, 1_000), (100, 1_000, 40_000, 300_000), (300_000,)
RECORDS_BETWEEN_CUTS, BYTES_BETWEEN_CUTS, IN_FLIGHT = 200, 12 << 20, 8
# A cut may happen to spare the few writes that a missing sync endangers.
CUTS_TO_DO_HARM = 5


@pytest.mark.long
@pytest.mark.endurance
@pytest.mark.needs("root")
@pytest.mark.timeout(300 + 60 * CUTS)
def test_power_cuts_lose_nothing_unless_a_sync_is_skipped(stage, report):
    cluster = ThreeNodes(stage)
    with ExitStack() as mounts:
        site = Site(cluster, mounts)
        unflushed = sum(site.cut_under_load(MIXED if cut % 2 else SMALL) for cut in range(CUTS))
        report.check(f"the {CUTS} cuts hit writes that were not flushed", unflushed > 0, f"{unflushed} writes")
        law = f"no node finds damage, and all {len(site.acknowledged)} acknowledged records are there, unchanged"
        if not report.check_none(law, site.harm()):
            return
        cluster.wait_no_problems("after the cuts")

        site.check_mutant(report, "without the journal's sync", SMALL, "journal/*")
    with Stage("power-cuts-lanes") as second, ExitStack() as mounts:
        site = Site(ThreeNodes(second), mounts)
        site.cut_under_load(LARGE)
        if report.check_none("a cut while all partitions write their segments side by side loses nothing", site.harm()):
            site.check_mutant(report, "without the syncs of the segments", LARGE, "groups/*/*.seg")


class Site:
    def __init__(self, cluster: Cluster, mounts: ExitStack) -> None:
        self._cluster, self._luck = cluster, random.Random(0)
        self._disks: list[Disk] = []
        self.acknowledged: list[tuple[int, int, bytes]] = []
        for node, process in cluster.nodes.items():
            self._disks.append(disk := Disk(cluster.data(node).parent))
            mounts.callback(disk.unmount)
            disk.hold(process)
        mounts.callback(cluster.kill_all)
        cluster.start().wait_ready().create_topic(TOPIC, PARTITIONS)

    def check_mutant(self, report: Report, what: str, sizes: Sequence[int], unsynced: str) -> None:
        harm: list[str] = []
        for _ in range(CUTS_TO_DO_HARM):
            self.cut_under_load(sizes, unsynced)
            if harm := self.harm():
                break
        report.check(f"{what}, that check fails", harm, f"{len(harm)} findings: {harm[:1]!s:.250}")

    def cut_under_load(self, sizes: Sequence[int], unsynced: str = "") -> int:
        """Restarts the nodes afterwards. Returns the number of writes that were not flushed.

        The syncs of the files that match `unsynced` are skipped.
        """
        cluster = self._cluster
        cluster.wait_led(TOPIC, PARTITIONS)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "linger.ms": 0, "log_level": 0, **EAGER})
        is_cut = False

        def send() -> None:
            value = self._luck.randbytes(self._luck.choice(sizes))
            producer.produce(TOPIC, value, partition=self._luck.randrange(PARTITIONS), on_delivery=delivered)

        def delivered(error: KafkaError | None, message: Message) -> None:
            if not error:
                self.acknowledged.append((message.partition(), message.offset(), message.value()))
            if not is_cut:
                send()

        with ExitStack() as tracers:
            for node in cluster.nodes if unsynced else ():
                files = [word for file in cluster.data(node).glob(unsynced) for word in ("-P", str(file))]
                skipping = [*files, "-o", os.devnull, "-e", "trace=fdatasync", "-e", "inject=fdatasync:retval=0"]
                tracers.enter_context(Attached(cluster.nodes[node], skipping))
            enough = len(self.acknowledged) + min(RECORDS_BETWEEN_CUTS, BYTES_BETWEEN_CUTS // min(sizes))
            for _ in range(IN_FLIGHT):
                send()
            until("records are acknowledged", lambda: producer.poll(0.1) and len(self.acknowledged) > enough, 120, 0)
            is_cut = True
            unflushed = cut_power(self._disks, cluster.nodes.values())
        producer.poll(0)
        # Not `close`: that waits for the records that `purge` has missed, and no broker is there to take them.
        producer.purge()
        for disk in self._disks:
            disk.unmount()
            disk.mount()
        cluster.start()

        # A node refuses to start if a skipped sync has left a gap in its journal.
        if unsynced:
            for process in cluster.nodes.values():
                process.expect_exit(1)
        return unflushed

    def harm(self) -> list[str]:
        """A node that misses writes in the middle of its journal refuses to start. At the end, only we miss them."""
        cluster = self._cluster

        def damage() -> list[str]:
            logs = "".join(process.log_since() for process in cluster.nodes.values())
            return [line for line in logs.splitlines() if "damage" in line or "doubt" in line]

        processes = cluster.nodes.values()
        until("the nodes are back, or find damage", lambda: damage() or all(map(ready_line, processes)), 120)
        if found := damage():
            return found
        # Damage within a segment shows only when it is read, and its partition may then have no leader.
        missing: list[list[str]] = []
        threading.Thread(target=lambda: missing.append(self._missing()), daemon=True).start()
        until("all partitions are read, or a node finds damage", lambda: missing or damage(), 300)
        return damage() or missing[0]

    def _missing(self) -> list[str]:
        try:
            with closing(Client(self._cluster)) as client:
                found = [client.read(TOPIC, partition) for partition in range(PARTITIONS)]
        except (Refused, TimedOut) as error:
            return [str(error)]
        return [
            f"partition {partition}, offset {offset}"
            for partition, offset, value in self.acknowledged
            if found[partition].get(offset) != (None, value)
        ]
