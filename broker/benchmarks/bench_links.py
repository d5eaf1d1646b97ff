"""Measures how `flotilla link` copies a topic from Apache Kafka into three brokers on this machine.

The source's topic has one replica, to leave the disk to the copy. Only the figures of `link verify` include the start
of the program.
"""

import itertools
import os
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec

from beside_kafka import spread
from cluster import NOT_YET, Cluster
from kafka_nodes import KafkaNodes
from linked import Link, flotilla
from stage import Process, Stage, binary, run
from until import until

WITHIN = 900
RECORDS, RECORD_BYTES = 5_000_000, 1_000
TOPIC = "large"
PARTITIONS = 16

# Maps the name of a row to a value.
Figures = dict[str, float]


class Site:
    def __init__(self, stage: Stage) -> None:
        self.stage, self.source = stage, KafkaNodes(stage).bootstrap
        self.here = Cluster(stage).start().wait_ready().bootstrap
        self.admin = AdminClient({"bootstrap.servers": self.here, "log_level": 0})
        self.link = Link(stage, self.source, self.here, "--topics", TOPIC)
        self.runs = itertools.count()

    def fill(self, records: int) -> None:
        words = ("topic", "create", TOPIC, "--partitions", PARTITIONS, "--replicas", 1)
        until("Kafka takes a topic", lambda: flotilla(self.source, *words) or True, WITHIN, every=1, ignoring=NOT_YET)
        until("it is listed", lambda: f"\n{TOPIC} " in flotilla(self.source, "topic", "list"), WITHIN, ignoring=NOT_YET)

        fill = f'yes {"x" * RECORD_BYTES} | head -n {records} | "$0" produce {TOPIC} --bootstrap {self.source}'
        run(["sh", "-c", fill, binary("flotilla")], within=WITHIN, check=True)

    def copied(self) -> int:
        ends = {TopicPartition(TOPIC, number): OffsetSpec.latest() for number in range(PARTITIONS)}
        return sum(end.result().offset for end in self.admin.list_offsets(ends, request_timeout=5).values())

    @contextmanager
    def copying(self) -> Iterator[Process]:
        """Waits for the first copied record. At the end it deletes the copy."""
        process = self.link.start(f"link-{next(self.runs)}")
        until(
            "the topic exists",
            lambda: TOPIC in self.admin.list_topics(timeout=5).topics,
            WITHIN,
            ignoring=KafkaException,
        )
        until("the copy begins", self.copied, WITHIN, every=0.1, ignoring=KafkaException)
        yield process
        process.kill()
        flotilla(self.here, "topic", "delete", TOPIC, "--yes")


def measure(rounds: int, scale: float) -> str:
    """Returns a table of medians, with the minimum and the maximum in brackets."""
    records = int(RECORDS * scale)
    with Stage("bench") as stage:
        site = Site(stage)
        site.fill(records)
        measured = [_first_copy(site, records) for _ in range(rounds)]

    rows = [f"| {what} | {spread([figures[what] for figures in measured])} |" for what in measured[0]]
    return "\n".join(["| | link |", "|---|---|", *rows])


def _first_copy(site: Site, records: int) -> Figures:
    os.sync()
    with site.copying() as process:
        left, begun, cpu = records - site.copied(), time.monotonic(), process.cpu_seconds()
        until("the copy ends", lambda: site.copied() >= records, WITHIN, every=0.2, ignoring=KafkaException)
        megabytes = left * RECORD_BYTES / 1e6
        figures = {
            "first copy, MB/s": megabytes / (time.monotonic() - begun),
            "its CPU, seconds per GB": (process.cpu_seconds() - cpu) / megabytes * 1e3,
            "its memory, MB": process.status("VmHWM") * 1024 / 1e6,
        }

        figures |= _verify(site, records)
        print(f"<!-- {'; '.join(f'{what}: {value:,.2f}' for what, value in figures.items())} -->", flush=True)
        return figures


def _verify(site: Site, records: int) -> Figures:
    """Compares the first copy with its source, while the link is idle."""
    argv = site.link.argv("verify", "--json")
    os.sync()

    begun = time.monotonic()
    process = site.stage.process(f"verify-{next(site.runs)}", argv).start()
    peak_bytes = _wait_peak_bytes(process)
    seconds = time.monotonic() - begun

    printed = process.log_since()
    assert process.child.returncode == 0 and re.search(rf'"records": ?{records}\b', printed), printed
    return {
        "`link verify`, seconds": seconds,
        "`link verify`, MB/s": records * RECORD_BYTES / 1e6 / seconds,
        "`link verify`: memory, MB": peak_bytes / 1e6,
    }


def _wait_peak_bytes(process: Process) -> int:
    """Waits until the process ends. The peak that `wait4` reports would include Python's memory before `exec`."""
    peak_kib = 0

    def has_ended() -> bool:
        nonlocal peak_kib
        with suppress(KeyError, OSError):
            peak_kib = process.status("VmHWM")
        return not process.alive

    until(f"{process.name} ends", has_ended, WITHIN, every=0.02)
    return 1024 * peak_kib
