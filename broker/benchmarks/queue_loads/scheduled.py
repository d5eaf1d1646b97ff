"""A queue on three nodes that holds many scheduled jobs, as a load of a benchmark."""

import random
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path

from confluent_kafka import KafkaError, Producer

from job_queue.queue import WITHIN
from paired.side import Side
from stage import Stage
from system.harness.node import Node
from system.harness.nodes import Nodes
from system.queues.http_queue import HttpQueue, Job
from until import until

DAY_MS = 86_400_000
# A queue accepts times up to 30 days ahead. The last minute is left for the difference between two clock readings.
HORIZON_MS = 30 * DAY_MS - 60_000
VALUE = b"x" * 100
# With one job to a request, the worker would measure itself.
JOBS_PER_LEASE = 100
# The value of a due job that follows the scheduled jobs.
LAST = "last"
# The allocator returns freed memory to the system after four seconds.
MEMORY_SECONDS = 8


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def scattered(jobs: int) -> Iterator[int]:
    """Random due times within 30 days."""
    luck = random.Random(jobs)
    return (now_ms() + luck.randrange(HORIZON_MS) for _ in range(jobs))


class Site:
    """Nodes that each run a broker and a manager."""

    def __init__(self, name: str, nodes: Nodes) -> None:
        self.name = name
        self.nodes = nodes

    @cached_property
    def side(self) -> Side:
        """Needs three nodes."""
        return Side(self.name, self.nodes.stage, self.nodes.bootstrap)

    def leader(self, topic: str) -> Node:
        def find() -> Node | None:
            (partition,) = self.nodes.json("topic", "describe", topic)["partitions"]
            return self.nodes.members.get(partition["leader"])

        return until(f"{topic} has a leader", find, WITHIN)

    def heap_bytes(self) -> dict[Node, int]:
        """The least anonymous resident memory of each node during the next seconds."""
        samples: dict[Node, list[int]] = {node: [] for node in self.nodes.members.values()}
        end = time.monotonic() + MEMORY_SECONDS
        while time.monotonic() < end:
            for node, taken in samples.items():
                taken.append(node.process.status("RssAnon") * 1024)
            time.sleep(0.2)

        return {node: min(taken) for node, taken in samples.items()}


@contextmanager
def site(name: str = "Flotilla", programs: Path | None = None) -> Iterator[Site]:
    """Starts our program `flotilla`, or that in the folder `programs`."""
    program = programs and programs / "flotilla"
    with Stage("bench") as stage, Nodes(stage, 3, restore_after=600, program=program) as nodes:
        yield Site(name, nodes)


class ScheduledQueue:
    """A new queue with one partition. In an ordered queue, each job gets a key of its own."""

    def __init__(self, at: Site, name: str = "jobs", is_ordered: bool = False) -> None:
        self.site = at
        self.name = name
        self._is_ordered = is_ordered
        self._http = HttpQueue(list(at.nodes.members.values()), name)
        self._errors: list[KafkaError] = []

        # The locks of prefetched jobs must outlast the other side's turn.
        at.nodes.run("queue", "create", name, "--max-fetch=0", "--lock=10m", f"--ordered={str(is_ordered).lower()}")
        self._producer = Producer(
            {
                "bootstrap.servers": at.nodes.bootstrap,
                "log_level": 0,
                "enable.idempotence": True,
                "batch.size": 16 << 10,
                "queue.buffering.max.messages": 0,
                "delivery.report.only.error": True,
                "on_delivery": lambda error, _: self._errors.append(error),
            }
        )
        self.send([now_ms()], LAST.encode())
        self.take_last()

    def send(self, due_ms: Iterable[int], value: bytes = VALUE) -> None:
        """Sends a job for each of these times, and waits until all are stored."""
        for number, timestamp in enumerate(due_ms):
            key = f"{value[:4].decode()}-{number}" if self._is_ordered else None
            self._producer.produce(self.name, value, key, timestamp=timestamp)

        assert self._producer.flush(10 * WITHIN) == 0
        assert not self._errors, self._errors[0]

    def schedule(self, jobs: int) -> None:
        """Sends jobs with random times. Returns when the leader has read them all, and has delivered a later job."""
        self.send(scattered(jobs))
        self.send([now_ms()], LAST.encode())
        self.take_last()

    def work(self, wait_ms: int = 1000) -> tuple[list[Job], float]:
        """Leases jobs with one request, and accepts them. Returns the jobs, and the Unix time of their arrival."""
        jobs = self._http.lease(JOBS_PER_LEASE, wait_ms)
        arrived = time.time()
        if jobs:
            self._http.accept(*jobs)
        return jobs, arrived

    def take_last(self) -> float:
        """Works until the job `LAST` arrives, and returns the Unix time of its arrival."""

        def take() -> float | None:
            jobs, arrived = self.work()
            return arrived if any(job["value"] == LAST for job in jobs) else None

        return until("the due job behind the scheduled jobs is delivered", take, 10 * WITHIN, every=0)

    def failover(self) -> float:
        """The seconds from SIGKILL of the leader until a worker has a due job that follows all scheduled jobs."""
        self.send([now_ms()], LAST.encode())
        leader = self.site.leader(self.name)

        begin = time.time()
        leader.process.kill()
        taken = self.take_last() - begin

        leader.start()
        self.site.nodes.wait_healthy()
        return taken
