"""Measures share groups as a job queue, beside Apache Kafka and RabbitMQ. queue_loads/README.md has the method."""

import statistics
import time
from collections.abc import Collection
from contextlib import ExitStack, closing
from pathlib import Path

from beside_kafka import spread
from cluster import Cluster
from jars import classpath, compiled
from job_queue.queue import Queue
from jobs.program import program
from paired import side, warmup
from paired.side import WITHIN, Servers, Side
from queue_loads import blocked, second_consumer
from queue_loads.crew import Crew, alternate, share_crew, warm_briefly
from queue_loads.rabbitmq import RabbitMq
from stage import Stage

PARTS = (
    "single",
    "join",
    "rabbitmq",
    "failover",
    "backlog",
    "delays",
    "order",
    "order-backlog",
    "order-failover",
    "parallel-consumer",
)
BACKLOGS = (1_000_000, 10_000_000)
# The delay of such backlogs. It is longer than the time to fill them.
BACKLOG_DELAY_SECONDS = 60
DELAY = "share.delivery.delay.ms"
IN_FLIGHT = 100
KEYS = 10_000
# The locks of prefetched jobs must outlast the other side's turn.
ORDERED = {"share.delivery.order": "key", "share.record.lock.duration.ms": 600_000}
# Jobs that take time: the partitions, the workers, and the milliseconds of a job.
SLOW_PARTITIONS = 6
SLOW_WORKERS = 200
SLOW_JOB_MS = 10
ZIPF_BACKLOGS = (10_000, 1_000_000)
# The samples of such a backlog in each round.
ZIPF_SAMPLES = 4
# The first load makes Java compile most of what the second needs, which gets this share of its warm-up.
LATER_WARM_UP = 0.25
KILLS = {"eager": "backoffs of 20 to 100 ms", "default": "franz-go's default backoffs"}
KILLS_PER_ROUND = {"eager": 3, "default": 1}
HEAD = ["| | Flotilla | beside | its figure | ratio | target |", "|---|---|---|---|---|---|"]


def measure(seconds: float, rounds: int, warm: float, scale: float, parts: Collection[str]) -> str:
    """Returns a table of medians, with the least and the most in brackets."""
    program()
    with Stage("bench-clients") as clients:
        bench = Bench(clients, seconds, rounds)
        if {"single", "join"} & set(parts):
            with Stage("bench-kafka") as theirs, Stage("bench") as stage:
                kafka, ours = side.kafka(theirs), side.flotilla("Flotilla", stage)
                if "single" in parts:
                    bench.single(ours, kafka, 16, warm)
                    bench.single(ours, kafka, 1, warm * LATER_WARM_UP)
                if "join" in parts:
                    bench.join(ours, kafka)
        if "rabbitmq" in parts:
            with Stage("bench-rabbitmq") as theirs, Stage("bench") as stage:
                rabbitmq, ours = RabbitMq(theirs), side.flotilla("Flotilla", stage)
                bench.in_flight(ours, rabbitmq, 1)
                bench.in_flight(ours, rabbitmq, IN_FLIGHT)
                bench.in_flight(ours, rabbitmq, IN_FLIGHT, "http")
        if "failover" in parts:
            with Stage("bench") as stage:
                bench.failover(Cluster(stage).start().wait_ready())
        if "backlog" in parts:
            bench.backlog([round(jobs * scale) for jobs in BACKLOGS])
        if "delays" in parts:
            bench.one_delay([round(jobs * scale) for jobs in BACKLOGS], BACKLOG_DELAY_SECONDS * scale)
        _measure_order(bench, warm, scale, parts)
    return "\n\n".join(["\n".join(HEAD + bench.rows), *bench.notes])


def _measure_order(bench: "Bench", warm: float, scale: float, parts: Collection[str]) -> None:
    if "order" in parts:
        with Stage("bench") as stage:
            ours = side.flotilla("Flotilla", stage)
            bench.order(ours)
            bench.beside_group(ours)
    if "order-backlog" in parts:
        bench.zipf_backlog([ZIPF_BACKLOGS[0], max(ZIPF_BACKLOGS[0], round(ZIPF_BACKLOGS[1] * scale))])
    if "order-failover" in parts:
        with Stage("bench") as stage:
            bench.blocked_failover(Cluster(stage, over_http=True).start().wait_ready())
    if "parallel-consumer" in parts:
        with Stage("bench-kafka") as theirs, Stage("bench") as stage:
            bench.beside_parallel_consumer(side.flotilla("Flotilla", stage), side.kafka(theirs), warm)


class Bench:
    def __init__(self, clients: Stage, seconds: float, rounds: int) -> None:
        self._clients, self._seconds, self._rounds = clients, seconds, rounds
        self.rows: list[str] = []
        self.notes: list[str] = []

    def single(self, ours: Side, kafka: Side, workers: int, warm: float) -> None:
        with (
            closing(share_crew(self._clients, kafka, workers, 1)) as theirs,
            closing(share_crew(self._clients, ours, workers, 1)) as crew,
        ):
            theirs.join()
            warmup.warm_up(theirs, warm, self.notes)
            warm_briefly(crew)
            self._compare(crew, theirs, "Kafka", "at least 1.5")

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

    def join(self, ours: Side, kafka: Side) -> None:
        times: dict[Side, list[float]] = {ours: [], kafka: []}
        for _ in range(self._rounds):
            for one, taken in times.items():
                side.settle([ours, kafka])
                taken += second_consumer.measure(one)
        what = "a second KIP-848 consumer joins, until it has partitions: s"
        self._add(what, times[ours], "Kafka", times[kafka], "at most 0.5")

    def failover(self, cluster: Cluster) -> None:
        ours = Side("Flotilla", cluster.stage, cluster.bootstrap)
        for client, backoffs in KILLS.items():
            with closing(share_crew(self._clients, ours, 1, 1, client)) as crew:
                crew.join()
                times = [_kill_leader(cluster, crew) for _ in range(self._rounds * KILLS_PER_ROUND[client])]
            self._add(f"SIGKILL of the leader until deliveries go on, {backoffs}: s", times, "", [], "under 1 s")

    def backlog(self, sizes: list[int]) -> None:
        """Each size has a cluster of its own. Before each round, the jobs of the last one are replaced."""
        with ExitStack() as stack:
            sides = [side.flotilla(f"Flotilla-{size}", stack.enter_context(Stage("bench"))) for size in sizes]
            crews = [stack.enter_context(closing(share_crew(self._clients, one, 1, IN_FLIGHT))) for one in sides]
            rates: dict[Crew, list[float]] = {crew: [] for crew in crews}
            memory: dict[Crew, list[float]] = {crew: [] for crew in crews}
            for crew in crews:
                warm_briefly(crew)
            for turn in range(self._rounds):
                for crew, size in zip(crews, sizes, strict=True):
                    crew.fill(size)
                for crew in crews[::-1] if turn % 2 else crews:
                    side.settle(sides)
                    rates[crew].append(crew.drain(self._seconds).rate)
                    memory[crew].append(_broker_megabytes(crew.side))
            self._note_failures(crews)
        (small, large), what, beside = crews, f"a backlog of {sizes[1]:,} jobs", f"{sizes[0]:,} jobs"
        self._add(f"{what}, {large.name}: jobs/s", rates[large], beside, rates[small], "1")
        self._add(f"{what}: MB of the largest broker", memory[large], beside, memory[small], "1")

    def one_delay(self, sizes: list[int], delay: float) -> None:
        """Each size has a cluster of its own. The larger one also has a queue without a delay."""
        with ExitStack() as stack:
            clusters = [
                Cluster(stack.enter_context(Stage("bench")), over_http=True).start().wait_ready() for _ in sizes
            ]
            sides = [Side("Flotilla", cluster.stage, cluster.bootstrap) for cluster in clusters]
            crews = [stack.enter_context(closing(share_crew(self._clients, one, 1, IN_FLIGHT))) for one in sides]
            memory = []
            for cluster, crew, size in zip(clusters, crews, sizes, strict=True):
                waiting = Queue(cluster, crew.queue, crew.queue)
                waiting.send("PATCH", f"/topics/{crew.queue}", configs={DELAY: round(delay * 1000)})
                waiting.register()
                crew.fill(size)
                self.notes.append(f"Of {size:,} jobs with one delay: {waiting.records()}.")
                memory.append([_broker_megabytes(crew.side)])
            what = f"{sizes[1]:,} jobs with one delay"
            self._add(f"{what}: MB of the largest broker", memory[1], f"{sizes[0]:,} jobs", memory[0], "1")
            plain = stack.enter_context(closing(share_crew(self._clients, sides[1], 1, IN_FLIGHT)))
            warm_briefly(plain)
            crews[1].join()
            crews[1].name = f"{what}, once they are due"
            self._compare(crews[1], plain, "no delay", "at least 0.7")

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
            with closing(self._slow_ordered(ours)) as crew:
                self._compare(crew, theirs, "Parallel Consumer on Kafka", "")

    def zipf_backlog(self, sizes: list[int]) -> None:
        """Each size has its own cluster. A sample takes half of the small backlog, and as many of the large."""
        with ExitStack() as stack:
            sides = [side.flotilla(f"Flotilla-{size}", stack.enter_context(Stage("bench"))) for size in sizes]
            crews = [
                stack.enter_context(closing(share_crew(self._clients, one, IN_FLIGHT, 1, configs=ORDERED)))
                for one in sides
            ]
            costs: dict[Crew, list[float]] = {crew: [] for crew in crews}
            for crew, size in zip(crews, sizes, strict=True):
                crew.shape(KEYS, 1, "zstd")
                crew.fill(size)
                crew.join()

            for _ in range(self._rounds * ZIPF_SAMPLES):
                for crew, size in zip(crews, sizes, strict=True):
                    crew.fill(size)
                    side.settle(sides)
                    costs[crew].append(crew.drain(WITHIN, size - sizes[0] // 2).server_us)

            self._note_failures(crews)
            memory = [[_broker_megabytes(one)] for one in sides]

        what = f"an ordered backlog of {sizes[1]:,} jobs with Zipf keys and zstd"
        beside = f"{sizes[0]:,} jobs"
        self._add(
            f"{what}: us of the servers' CPU for each job", costs[crews[1]], beside, costs[crews[0]], "at most 1.5"
        )
        self._add(f"{what}: MB of the largest broker", memory[1], beside, memory[0], "")

    def blocked_failover(self, cluster: Cluster) -> None:
        times = [blocked.failover(cluster, f"blocked-{turn}") for turn in range(self._rounds)]
        self._add(
            "SIGKILL of the leader at the limit on blocked ranges, until a delivery: s", times, "", [], "under 2 s"
        )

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


def _broker_megabytes(servers: Servers) -> float:
    brokers = (process for process in servers.stage.processes if process.name.startswith("broker"))
    return max(process.status("VmRSS") for process in brokers) * 1024 / 1e6
