"""Measures share groups as a job queue, beside Apache Kafka and RabbitMQ. queue_loads/README.md has the method."""

import statistics
import time
from collections.abc import Collection
from contextlib import ExitStack, closing
from pathlib import Path

from beside_kafka import spread
from cluster import Cluster
from jars import classpath, compiled
from jobs.program import program
from paired import side, warmup
from paired.side import Side
from queue_loads.batches import BatchCrew
from queue_loads.crew import Crew, alternate, share_crew, warm_briefly
from queue_loads.rabbitmq import RabbitMq
from stage import Stage

PARTS = ("rabbitmq", "failover", "order", "parallel-consumer")
IN_FLIGHT = 100
KEYS = 10_000
# The locks of prefetched jobs must outlast the other side's turn.
ORDERED = {"share.delivery.order": "key", "share.record.lock.duration.ms": 600_000}
# Jobs that take time: the partitions, the workers, and the milliseconds of a job.
SLOW_PARTITIONS = 6
SLOW_WORKERS = 200
SLOW_JOB_MS = 10
# How many jobs the worker with batches leases ahead.
PREFETCHES = (0, 100)
KILLS = {"eager": "backoffs of 20 to 100 ms", "default": "franz-go's default backoffs"}
KILLS_PER_ROUND = {"eager": 3, "default": 1}
HEAD = ["| | Flotilla | beside | its figure | ratio | target |", "|---|---|---|---|---|---|"]


def measure(seconds: float, rounds: int, warm: float, parts: Collection[str]) -> str:
    """Returns a table of medians, with the least and the most in brackets."""
    program()
    with Stage("bench-clients") as clients:
        bench = Bench(clients, seconds, rounds)
        if "rabbitmq" in parts:
            with Stage("bench-rabbitmq") as theirs, Stage("bench") as stage:
                rabbitmq, ours = RabbitMq(theirs), side.flotilla("Flotilla", stage)
                bench.in_flight(ours, rabbitmq, 1)
                bench.in_flight(ours, rabbitmq, IN_FLIGHT)
                bench.in_flight(ours, rabbitmq, IN_FLIGHT, "http")
        if "failover" in parts:
            with Stage("bench") as stage:
                bench.failover(Cluster(stage).start().wait_ready())
        if "order" in parts:
            with Stage("bench") as stage:
                ours = side.flotilla("Flotilla", stage)
                bench.order(ours)
                bench.beside_group(ours)
        if "parallel-consumer" in parts:
            with Stage("bench-kafka") as theirs, Stage("bench") as stage:
                bench.beside_parallel_consumer(side.flotilla("Flotilla", stage), side.kafka(theirs), warm)
    return "\n\n".join(["\n".join(HEAD + bench.rows), *bench.notes])


class Bench:
    def __init__(self, clients: Stage, seconds: float, rounds: int) -> None:
        self._clients, self._seconds, self._rounds = clients, seconds, rounds
        self.rows: list[str] = []
        self.notes: list[str] = []

    def in_flight(self, ours: Side, rabbitmq: RabbitMq, workers: int, client: str = "default") -> None:
        shape = (workers, IN_FLIGHT // workers)
        with (
            closing(Crew(self._clients, rabbitmq, "rabbitmq", f"jobs-{workers}-{client}", *shape)) as theirs,
            closing(share_crew(self._clients, ours, *shape, client)) as crew,
        ):
            warm_briefly(theirs)
            warm_briefly(crew)
            self._compare(crew, theirs, f"RabbitMQ {rabbitmq.version}", "at least 2")
            rabbitmq.check_replicated(theirs.queue)

    def failover(self, cluster: Cluster) -> None:
        ours = Side("Flotilla", cluster.stage, cluster.bootstrap)
        for client, backoffs in KILLS.items():
            with closing(share_crew(self._clients, ours, 1, 1, client)) as crew:
                crew.join()
                times = [_kill_leader(cluster, crew) for _ in range(self._rounds * KILLS_PER_ROUND[client])]
            self._add(f"SIGKILL of the leader until deliveries go on, {backoffs}: s", times, "", [], "under 1 s")

    def order(self, ours: Side) -> None:
        for client in ("default", "http"):
            with ExitStack() as stack:
                crews = [
                    stack.enter_context(closing(share_crew(self._clients, ours, IN_FLIGHT, 1, client, configs)))
                    for configs in (ORDERED, {})
                ]
                for crew in crews:
                    crew.shape(KEYS)
                    warm_briefly(crew)
                crews[0].name += ", ordered"
                self._compare(*crews, "unordered", "at least 0.7")

    def beside_group(self, ours: Side) -> None:
        topic = ours.create_topic(SLOW_PARTITIONS).name
        with closing(Crew(self._clients, ours, "group", topic, SLOW_PARTITIONS, 1)) as group:
            group.shape(KEYS, job_ms=SLOW_JOB_MS)
            # Each member needs jobs in its own partition.
            group.fill(50_000)
            warm_briefly(group)
            with closing(self._slow_ordered(ours)) as crew:
                self._compare(crew, group, "a consumer group", "at least 10")

    def beside_parallel_consumer(self, ours: Side, kafka: Side, warm: float) -> None:
        source = Path(__file__).with_name("queue_loads") / "ParallelWorkers.java"
        libraries = compiled(classpath("parallel-consumer"), source, self._clients.dir / "classes")
        topic = kafka.create_topic(SLOW_PARTITIONS).name
        command = ["java", "-cp", libraries, "ParallelWorkers"]

        with closing(Crew(self._clients, kafka, "java", topic, SLOW_WORKERS, 1, command)) as theirs:
            theirs.shape(KEYS, job_ms=SLOW_JOB_MS)
            theirs.join()
            warmup.warm_up(theirs, warm, self.notes)

            for prefetch in PREFETCHES:
                with closing(BatchCrew(self._clients, ours, SLOW_WORKERS, ORDERED, SLOW_PARTITIONS, prefetch)) as crew:
                    crew.name += f", ordered, jobs of {SLOW_JOB_MS} ms"
                    crew.shape(KEYS, job_ms=SLOW_JOB_MS)
                    warm_briefly(crew)
                    self._compare(crew, theirs, "Parallel Consumer on Kafka", "at least 0.8")

            with closing(self._slow_ordered(ours)) as crew:
                self._compare(crew, theirs, "Parallel Consumer on Kafka", "")

    def _slow_ordered(self, ours: Side) -> Crew:
        crew = share_crew(self._clients, ours, SLOW_WORKERS, 1, configs=ORDERED, partitions=SLOW_PARTITIONS)
        crew.name += f", ordered, jobs of {SLOW_JOB_MS} ms"
        crew.shape(KEYS, job_ms=SLOW_JOB_MS)
        # Each worker needs jobs in its own partition.
        crew.fill(50_000)
        warm_briefly(crew)
        return crew

    def _compare(self, ours: Crew, theirs: Crew, beside: str, target: str) -> None:
        samples = alternate([ours, theirs], self._seconds, self._rounds)
        rates = [[sample.rate for sample in taken] for taken in samples]
        costs = [[sample.server_us for sample in taken] for taken in samples]
        self._add(f"{ours.name}: jobs/s", rates[0], beside, rates[1], target)
        self._add(f"{ours.name}: us of the servers' CPU for each job", costs[0], beside, costs[1], "")
        self._note_failures([ours, theirs])

    def _add(self, what: str, ours: list[float], beside: str, theirs: list[float], target: str) -> None:
        other = [spread(theirs), f"{statistics.median(ours) / statistics.median(theirs):.2f}"] if theirs else ["", ""]
        self.rows.append(f"| {' | '.join([what, spread(ours), beside, *other, target])} |")
        print(f"<!-- {time.strftime('%X')} {self.rows[-1]} -->", flush=True)

    def _note_failures(self, crews: list[Crew]) -> None:
        self.notes += [f"FAILED: {crew}: {crew.failures} fetches or acceptances." for crew in crews if crew.failures]


def _kill_leader(cluster: Cluster, crew: Crew) -> float:
    crew.fill(10_000)
    leader = cluster.brokers[cluster.wait_led(crew.queue, 1)[0]]
    crew.trickle()
    begin = time.monotonic()
    leader.kill()
    taken = time.monotonic() - begin + crew.resumed()
    leader.start()
    cluster.wait_ready().wait_no_problems("after the kill")
    return taken
