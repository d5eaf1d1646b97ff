"""Measures a queue with a million scheduled jobs against its targets. queue_loads/README.md has the method."""

import random
import statistics
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from bench_queue import IN_FLIGHT, KEYS, ORDERED
from beside_kafka import spread
from job_queue.queue import WITHIN
from paired.side import settle
from paired.targets import HEAD, Row, ratio
from queue_loads.bystander import Bystander, Sample
from queue_loads.crew import Crew, alternate, share_crew, warm_briefly
from queue_loads.scheduled import ScheduledQueue, now_ms, scattered, site
from stage import Stage

PARTS = ("lateness", "rate", "produce", "memory", "failover", "cpu", "order", "ordered-failover")
JOBS = 1_000_000
# Of a million jobs within 30 days, only 23 become due in a minute. So for the lateness, this many are due soon.
SOON_JOBS = 5_000
# Each of those jobs is due so long after it was sent. By then all jobs are stored.
SOON_MS = (15_000, 35_000)


def measure(seconds: float, rounds: int, scale: float, parts: Collection[str], baseline: str | None) -> str:
    """Returns a table of medians, with the least and the most in brackets. Each part starts its own nodes."""
    bench = Bench(seconds, rounds, max(100, round(JOBS * scale)), Path(baseline) if baseline else None)
    rows = []
    for part in (part for part in PARTS if part in parts):
        for row in getattr(bench, part.replace("-", "_"))():
            print(f"<!-- {time.strftime('%X')} {row} -->", flush=True)
            rows.append(str(row))

    title = f"Three replicas, one partition, {bench.jobs:,} jobs at random times within 30 days:"
    return "\n\n".join([title, "\n".join(HEAD + rows), *bench.notes])


class Bench:
    """Each part is a method that yields its rows."""

    def __init__(self, seconds: float, rounds: int, jobs: int, baseline: Path | None) -> None:
        self.jobs = jobs
        self.notes: list[str] = []
        self._seconds = seconds
        self._rounds = rounds
        self._baseline = baseline

    def lateness(self) -> Iterator[Row]:
        soon = set(random.sample(range(self.jobs), min(SOON_JOBS, self.jobs // 2)))
        times = (
            now_ms() + random.randrange(*SOON_MS) if number in soon else due_ms
            for number, due_ms in enumerate(scattered(self.jobs))
        )

        with site() as at:
            queue = ScheduledQueue(at)
            queue.send(times)
            stored_ms = now_ms()

            # A job that was due before the worker began says nothing about the queue.
            late: list[float] = []
            delivered = 0
            while delivered < len(soon) or now_ms() < stored_ms + SOON_MS[1]:
                assert now_ms() < stored_ms + SOON_MS[1] + WITHIN * 1000, f"only {delivered} due jobs were delivered"
                jobs, arrived = queue.work()
                delivered += len(jobs)
                late += [arrived - job["timestamp_ms"] / 1000 for job in jobs if job["timestamp_ms"] > stored_ms]

        assert min(late) >= 0, f"a job came {-min(late)} s early"
        self.notes.append(f"Lateness: {len(late):,} jobs, p50 {statistics.median(late):.3f} s, most {max(late):.3f} s.")
        p99 = _p99(late)
        yield Row("lateness of the jobs that become due meanwhile, p99: ms", [p99 * 1000], "at most 300", p99 <= 0.3)

    def rate(self) -> Iterator[Row]:
        with Stage("bench-clients") as clients, site("scheduled") as full, site("empty") as empty:
            ScheduledQueue(full).schedule(self.jobs)
            ScheduledQueue(empty)

            for workers in (1, IN_FLIGHT):
                held = IN_FLIGHT // workers
                crews = [Crew(clients, at.side, "default", "jobs", workers, held) for at in (full, empty)]
                ours, theirs = self._rates(crews)
                what = f"ordinary jobs beside them, {crews[0].name}: jobs/s"
                yield Row(what, ours, "at least 0.8", ratio(ours, theirs) >= 0.8, "an empty queue", theirs)

    def produce(self) -> Iterator[Row]:
        with site("scheduled") as full, site("empty") as empty:
            queue = ScheduledQueue(full)
            queue.schedule(self.jobs)
            ours = Bystander(queue)
            theirs = Bystander(ScheduledQueue(empty))

            for grows_log in (False, True):
                pairs: list[tuple[Sample, Sample]] = []
                for _ in range(self._rounds):
                    settle([full.side, empty.side])
                    sample = ours.sample(self._seconds, grows_log, awaits_snapshots=grows_log)
                    settle([full.side, empty.side])
                    pairs.append((sample, theirs.sample(sample.seconds, grows_log)))
                yield self._produce_row(pairs, grows_log)

    def memory(self) -> Iterator[Row]:
        with site() as at:
            # As many waiting jobs in another queue fill the cache of the log, so that its growth is not counted.
            ScheduledQueue(at, "ordinary").send(now_ms() for _ in range(self.jobs))
            queue = ScheduledQueue(at)
            before = at.heap_bytes()

            queue.schedule(self.jobs)
            after = at.heap_bytes()
            leader = at.leader(queue.name)

        grown = {node: (after[node] - before[node]) / self.jobs for node in before}
        sizes = ", ".join(f"{before[node] / 1e6:.0f} to {after[node] / 1e6:.0f} MB" for node in before)
        self.notes.append(f"Memory: the nodes grew from {sizes}.")

        what = "memory for each scheduled job without a key"
        on_leader = grown.pop(leader)
        on_follower = max(grown.values())
        yield Row(f"{what}, on the leader: bytes", [on_leader], "at most 200", on_leader <= 200)
        yield Row(f"{what}, on a follower: bytes", [on_follower], "at most 100", on_follower <= 100)

    def failover(self) -> Iterator[Row]:
        yield self._failover_row("the first delivery after a kill of the leader: s", is_ordered=False)

    def cpu(self) -> Iterator[Row]:
        few = self.jobs // 10
        costs: dict[int, list[float]] = {few: [], self.jobs: []}
        with site() as at:
            # The first jobs pay for the memory of the log's cache.
            self._scheduling_us(ScheduledQueue(at), self.jobs)
            for turn in range(self._rounds):
                for jobs, taken in costs.items():
                    taken.append(self._scheduling_us(ScheduledQueue(at, f"jobs-{jobs}-{turn}"), jobs))

        is_met = ratio(costs[self.jobs], costs[few]) <= 1.5
        what = "the servers' CPU for each scheduled job: us"
        yield Row(what, costs[self.jobs], "at most 1.5", is_met, f"{few:,} jobs", costs[few])

    def order(self) -> Iterator[Row]:
        if not self._baseline:
            self.notes.append("The part `order` is omitted, because it needs --baseline.")
            return

        with Stage("bench-clients") as clients, site("ordered") as new, site("baseline", self._baseline) as old:
            crews = [share_crew(clients, at.side, IN_FLIGHT, 1, configs=ORDERED) for at in (new, old)]
            for crew in crews:
                crew.shape(KEYS)
            ours, theirs = self._rates(crews)

        what = f"ordered jobs with {KEYS:,} keys and no scheduled jobs, {crews[0].name}: jobs/s"
        yield Row(what, ours, "at least 0.9", ratio(ours, theirs) >= 0.9, "the baseline", theirs)

    def ordered_failover(self) -> Iterator[Row]:
        what = "the first delivery after a kill of the leader, in an ordered queue with a key for each job: s"
        yield self._failover_row(what, is_ordered=True)

    def _rates(self, crews: list[Crew]) -> list[list[float]]:
        """Lets the crews work in turn, and then closes them."""
        with ExitStack() as stack:
            for crew in crews:
                warm_briefly(stack.enter_context(closing(crew)))
            samples = alternate(crews, self._seconds, self._rounds)

        for crew, taken in zip(crews, samples, strict=True):
            costs = spread([sample.server_us for sample in taken])
            self.notes.append(f"{crew}: {costs} us of the servers' CPU for each job.")
        self.notes += [f"FAILED: {crew}: {crew.failures} fetches or acceptances." for crew in crews if crew.failures]
        return [[sample.rate for sample in taken] for taken in samples]

    def _produce_row(self, pairs: list[tuple[Sample, Sample]], in_snapshots: bool) -> Row:
        ours = [ms for sample, _ in pairs for ms in (sample.during_snapshots_ms if in_snapshots else sample.all_ms)]
        theirs = [ms for _, sample in pairs for ms in sample.all_ms]
        when = "during snapshots" if in_snapshots else "meanwhile"
        snapshots = sum(sample.snapshots for sample, _ in pairs)
        slowest = max(max(sample.all_ms) for sample, _ in pairs)
        self.notes.append(
            f"Produce {when}: {len(ours):,} requests and {snapshots} snapshots. "
            f"The slowest request took {slowest:.1f} ms, and {max(theirs):.1f} ms without scheduled jobs."
        )

        p99 = _p99(ours)
        other_p99 = _p99(theirs)
        is_met = p99 <= max(2 * other_p99, other_p99 + 10)
        what = f"produce p99 of another topic {when}: ms"
        return Row(what, [p99], "at most 2, or 10 ms more", is_met, "no scheduled jobs", [other_p99])

    def _failover_row(self, what: str, is_ordered: bool) -> Row:
        with site() as at:
            queue = ScheduledQueue(at, is_ordered=is_ordered)
            queue.schedule(self.jobs)
            at.nodes.wait_healthy()
            times = [queue.failover() for _ in range(self._rounds)]

        return Row(what, times, "at most 2", max(times) <= 2)

    @staticmethod
    def _scheduling_us(queue: ScheduledQueue, jobs: int) -> float:
        """The CPU time for each job until the nodes are idle again. Then deletes the queue."""
        servers = queue.site.side
        settle([servers])
        before = servers.cpu_seconds()

        queue.schedule(jobs)
        settle([servers])
        used = servers.cpu_seconds() - before

        queue.site.nodes.run("queue", "delete", queue.name, "--yes")
        return used * 1e6 / jobs


def _p99(values: Sequence[float]) -> float:
    return statistics.quantiles(values, n=100, method="inclusive")[-1]
