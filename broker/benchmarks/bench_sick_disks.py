"""Compares what clients see with and without the managers' automatic actions, while disks are slow or hang.

Feature level 12 has none of those actions, so the same program serves as the baseline. The data is in memory, and the
clusters mostly wait for their delayed syncs, so several clusters run side by side.
"""

import itertools
import multiprocessing
import os
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from statistics import median

from confluent_kafka import AcknowledgeType, KafkaError, KafkaException, Producer, ShareConsumer

from paired import slow_disk
from stage import Stage
from system.harness.nodes import Nodes

# Records per second, and the bytes of a record.
TRAFFIC = {"light": (20, 100), "heavy": (50, 65_536)}
# How many clusters two cores can run at once.
AT_ONCE = {"light": 16, "heavy": 8}
PARTS = tuple(TRAFFIC)
PARTITIONS = 12
WORKERS = 4
JOB_SECONDS = 4
JOB_GAP_SECONDS = 2
WARM_SECONDS = 5
# The disks become slow one after the other, as on shared storage.
ONSET_GAP_SECONDS = 2
SLOW_SECONDS = 60
# Long enough for a demotion to end, and for the leaders to return.
RECOVERY_SECONDS = 85
HANGING_MS = 1000 * SLOW_SECONDS
SYNCS_MS = (100, 400, 800, HANGING_MS)
HEAD = """\
| traffic | syncs | brokers | demoted | slowest write, s | p99, s | jobs that ran twice | target |
|---|---|---|---|---|---|---|---|"""


@dataclass(frozen=True)
class Case:
    traffic: str
    sync_ms: int
    slow_brokers: tuple[int, ...]

    def cells(self) -> list[str]:
        syncs = "hang" if self.sync_ms == HANGING_MS else f"{self.sync_ms / 1000:g} s"
        return [self.traffic, syncs, "one" if len(self.slow_brokers) == 1 else "all"]


@dataclass(frozen=True)
class Result:
    slowest: float
    p99: float
    repeated_jobs: float
    demoted: int

    @staticmethod
    def median_of(rounds: Sequence["Result"]) -> "Result":
        return Result(
            slowest=median(it.slowest for it in rounds),
            p99=median(it.p99 for it in rounds),
            repeated_jobs=median(it.repeated_jobs for it in rounds),
            demoted=max(it.demoted for it in rounds),
        )


class SickNodes(Nodes):
    """Three nodes. The syncs of a node are slow while its marker exists."""

    def __init__(self, stage: Stage, sync_ms: int, *flags: object) -> None:
        super().__init__(stage, 3, *flags, restore_after=300)
        self.markers = {node: stage.dir / f"slow-{node}" for node in (1, 2, 3)}
        self._wrapper = slow_disk.wrapper(stage.dir, sync_ms)

    def _configure(self, node: int) -> None:
        super()._configure(node)
        self[node].data = self.stage.memory_directory() / f"data-{node}"
        self[node].wrapper = ["env", f"SLOW_WHILE={self.markers[node]}", *self._wrapper]


class Clients:
    """A producer and a queue's workers, each of which runs until the disks have recovered."""

    def __init__(self, bootstrap: str) -> None:
        self.slow_from = time.monotonic() + WARM_SECONDS
        self.slow_until = self.slow_from + SLOW_SECONDS
        self.end = self.slow_until + RECOVERY_SECONDS
        # When each record was due, and its latency.
        self.writes: list[tuple[float, float]] = []
        self.runs: Counter[tuple[int, int]] = Counter()
        self._config = {"bootstrap.servers": bootstrap, "log_level": 0}

    def write(self, traffic: str) -> None:
        producer = self._producer()
        due = time.monotonic()
        value = os.urandom(max(size for _, size in TRAFFIC.values()))

        for number in itertools.count():
            if due >= self.end:
                break
            # Heavy traffic during the recovery would only fill the memory.
            rate, size = TRAFFIC[traffic if due < self.slow_until else "light"]
            note = partial(self._note, due)
            producer.produce("orders", value[:size], partition=number % PARTITIONS, on_delivery=note)

            due += 1 / rate
            producer.poll(0)
            while (left := due - time.monotonic()) > 0:
                producer.poll(max(left, 0.001))
        assert producer.flush(60) == 0

    def add_jobs(self) -> None:
        producer = self._producer()
        for partition in itertools.cycle(range(3)):
            if time.monotonic() >= self.end:
                break
            producer.produce("jobs", b"job", partition=partition)
            time.sleep(JOB_GAP_SECONDS)
        assert producer.flush(60) == 0

    def work(self) -> None:
        config = {"group.id": "jobs", "share.acknowledgement.mode": "explicit", "max.poll.records": 1}
        with closing(ShareConsumer(self._config | config)) as consumer:
            consumer.subscribe(["jobs"])
            while time.monotonic() < self.end:
                with suppress(KafkaException):
                    for job in consumer.poll(1.0):
                        self.runs[job.partition(), job.offset()] += 1
                        time.sleep(JOB_SECONDS)
                        consumer.acknowledge(job, AcknowledgeType.ACCEPT)
                    consumer.commit_sync()

    def _producer(self) -> Producer:
        return Producer(self._config | {"enable.idempotence": True, "linger.ms": 0})

    def _note(self, due: float, error: KafkaError | None, _message: object) -> None:
        assert error is None, error
        self.writes.append((due, time.monotonic() - due))


def measure(rounds: int, parts: Sequence[str]) -> str:
    """Each cell of the table has the median without the automatic actions, and then the median with them."""
    lines = [HEAD]
    for traffic in parts:
        cases = [Case(traffic, sync_ms, brokers) for sync_ms in SYNCS_MS for brokers in ((3,), (3, 2, 1))]
        runs = list(itertools.product(cases, (False, True)))
        results = [_side_by_side(runs, AT_ONCE[traffic]) for _ in range(rounds)]

        for case in cases:
            without, acting = (Result.median_of([it[case, acts] for it in results]) for acts in (False, True))
            lines.append(_row(case, without, acting))
    return "\n".join(lines)


def _side_by_side(runs: Sequence[tuple[Case, bool]], at_once: int) -> dict[tuple[Case, bool], Result]:
    with ProcessPoolExecutor(at_once, multiprocessing.get_context("fork")) as pool:
        futures = {run: pool.submit(_run, *run) for run in runs}
        return {run: future.result() for run, future in futures.items()}


def _run(case: Case, acts: bool) -> Result:
    flags = () if acts else ("--max-feature-level", 12)
    with Stage("bench-sick-disks") as stage, SickNodes(stage, case.sync_ms, *flags) as nodes:
        nodes.run("topic", "create", "orders", "--partitions", PARTITIONS, "--replicas", 3)
        nodes.run("queue", "create", "jobs", "--partitions", 3, "--replicas", 3)
        nodes.wait_healthy()

        clients = Clients(nodes.bootstrap)
        tasks = [partial(clients.write, case.traffic), clients.add_jobs, *[clients.work] * WORKERS]
        with ThreadPoolExecutor(len(tasks)) as pool:
            futures = [pool.submit(task) for task in tasks]
            _slow_down(nodes, case, clients)
            for future in futures:
                future.result()
        events = nodes.run("cluster", "events").stdout

    assert len(clients.runs) >= 10, "the workers got too few jobs"
    while_slow = sorted(latency for due, latency in clients.writes if clients.slow_from <= due < clients.slow_until)
    return Result(
        slowest=max(latency for due, latency in clients.writes if due >= clients.slow_from),
        p99=while_slow[len(while_slow) * 99 // 100],
        repeated_jobs=sum(runs > 1 for runs in clients.runs.values()),
        demoted=sum(f"broker {node} is demoted" in events for node in nodes.members),
    )


def _slow_down(nodes: SickNodes, case: Case, clients: Clients) -> None:
    time.sleep(max(0, clients.slow_from - time.monotonic()))
    for node in case.slow_brokers:
        nodes.markers[node].touch()
        time.sleep(ONSET_GAP_SECONDS)

    # A sync that begins just before the end would hang for a further minute.
    early = SLOW_SECONDS / 2 if case.sync_ms == HANGING_MS else 0
    time.sleep(max(0, clients.slow_until - early - time.monotonic()))
    for node in case.slow_brokers:
        nodes.markers[node].unlink()


def _row(case: Case, without: Result, acting: Result) -> str:
    def is_worse(before: float, after: float) -> bool:
        return after > max(1.5 * before, before + 0.2)

    misses = {
        "slowest write": is_worse(without.slowest, acting.slowest),
        "p99": is_worse(without.p99, acting.p99),
        "jobs": acting.repeated_jobs > without.repeated_jobs,
        "no gain": acting.demoted and acting.p99 > 0.9 * without.p99,
    }
    missed = ", ".join(name for name, is_missed in misses.items() if is_missed)

    cells = [
        *case.cells(),
        str(acting.demoted),
        f"{without.slowest:.2f}, {acting.slowest:.2f}",
        f"{without.p99:.3f}, {acting.p99:.3f}",
        f"{without.repeated_jobs:g}, {acting.repeated_jobs:g}",
        f"missed: {missed}" if missed else "met",
    ]
    return f"| {' | '.join(cells)} |"
