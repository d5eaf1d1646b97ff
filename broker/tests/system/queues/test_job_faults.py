"""Twenty workers of a share group take jobs from one partition. They crash and freeze while brokers are killed.

jobs/README.md describes the jobs and the checks. `E2E_FAULTS_SECONDS=600` lasts that long, and
`E2E_SEED=N` repeats the choices of a run.
"""

import itertools
import os
import random
import signal
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka import OFFSET_BEGINNING, KafkaError, KafkaException, Message, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import committed
from clients import PythonProducer, consumer
from cluster import NOT_YET, Cluster
from committed import WITHIN
from group_faults import take_turns
from jobs import groups
from jobs.evidence import Evidence
from jobs.program import program
from report import Report
from stage import Process, Stage, run
from system.fault_steps import Steps, counted, restart
from until import TimedOut, until

LASTS = float(os.environ.get("E2E_FAULTS_SECONDS", "60"))
GROUP, TOPIC, DEAD = "workers", "jobs", "dlq.jobs"
WORKERS, JOBS_PER_SECOND = 20, 100
LOCK_SECONDS, SESSION_SECONDS, DELIVERY_LIMIT = 15, 45, 4
DELAY_MS, BACKOFF_MS = 1500, 500
CONFIGS = {
    "share.retry.backoff.ms": BACKOFF_MS,
    "share.record.lock.duration.ms": LOCK_SECONDS * 1000,
    "share.delivery.count.limit": DELIVERY_LIMIT,
    "errors.deadletterqueue.topic.name": DEAD,
    "errors.deadletterqueue.copy.record.enable": "true",
}
# So many of each 1,000 jobs are of this kind.
KINDS = {"plain": 963, "flaky": 20, "invalid": 10, "hopeless": 5, "slow": 1, "poison": 1}
LOST_LOCK = "INVALID_RECORD_STATE"
BROKER_FAULTS = 3 * [*["leader killed"] * 3, *["broker killed"] * 2, "leader restarted", "all brokers killed"]


@pytest.mark.long
@pytest.mark.needs("go")
@pytest.mark.timeout(1200 + LASTS)
def test_each_job_is_accepted_or_dead_lettered_through_faults(stage, report):
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    cluster = Cluster(stage).start().wait_ready()
    queue = Queue(stage, cluster)
    producer = PythonProducer(cluster.bootstrap, TOPIC, _jobs(random.Random(f"{seed}/jobs")), JOBS_PER_SECOND)
    producer.start()
    queue.suffer(seed)
    report.note("faults", counted(queue.happened))
    producer.stop()
    producer.finish(WITHIN)
    report.require("the brokers have acknowledged each job", not producer.failed, str(producer.failed[:3]))
    queue.drain(report, "after the faults")
    # A job that only the brokers' memory knows as settled would now come again.
    take_turns(restart(list(cluster.brokers.values()), signal.SIGKILL, random.Random(seed)))
    last = PythonProducer(cluster.bootstrap, TOPIC, ["last plain"], 1)
    last.start()
    last.finish(WITHIN)
    queue.drain(report, "after all brokers were killed again")
    for worker in queue.workers:
        worker.kill()
    _check(report, queue, [ack.line for ack in (*producer.acknowledged, *last.acknowledged)])


def _jobs(luck: random.Random) -> Iterator[str]:
    kinds = list(Counter(KINDS).elements())
    shuffled = itertools.chain.from_iterable(luck.sample(kinds, len(kinds)) for _ in itertools.count())
    return (f"{number} {kind}" for number, kind in enumerate(shuffled))


class Queue:
    """The topics, the workers and their faults."""

    def __init__(self, stage: Stage, cluster: Cluster) -> None:
        self.cluster = cluster
        self.happened: Counter[str] = Counter()
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap, "log_level": 0})
        configs = {TOPIC: {"share.delivery.delay.ms": DELAY_MS}, DEAD: {"errors.deadletterqueue.group.enable": "true"}}
        for topic, config in configs.items():
            admin.create_topics([NewTopic(topic, 1, 3, config=config)])[topic].result(WITHIN)
        groups.configure(admin, GROUP, CONFIGS)
        argv = [program(), "worker", cluster.bootstrap, GROUP, TOPIC]
        self.workers = [stage.process(f"worker-{number}", argv).start() for number in range(WORKERS)]

    def suffer(self, seed: int) -> None:
        def all_work() -> bool:
            self._revive()
            return all("confirmed" in worker.log_since() for worker in self.workers)

        until("each worker has done a job", all_work, WITHIN, every=0.2)
        end = time.monotonic() + LASTS
        take_turns(
            self._break_brokers(random.Random(f"{seed}/brokers"), end),
            *(self._break_worker(it, random.Random(f"{seed}/{it.name}"), end) for it in self.workers),
            self._keep_reviving(end),
        )

    def drain(self, report: Report, when: str) -> None:
        """Waits until the brokers count every job as settled."""

        def is_drained() -> bool:
            self._revive()
            if (lag := run([program(), "lag", self.cluster.bootstrap, GROUP], WITHIN, check=True).stdout) != "0\n":
                raise ValueError(f"the lag is {lag}")
            return True

        try:
            until("the queue is empty", is_drained, WITHIN, every=0.5, ignoring=NOT_YET)
            problems = []
        except TimedOut as error:
            problems = [str(error)]
        report.check_none(f"the group's lag falls to 0 {when}", problems)

    def _revive(self) -> None:
        for worker in self.workers:
            if not worker.alive:
                assert worker.child.returncode == -signal.SIGKILL, f"{worker.name} has ended by itself"
                worker.start()

    def _keep_reviving(self, end: float) -> Steps:
        while time.monotonic() < end:
            self._revive()
            yield 0.5

    def _break_worker(self, worker: Process, luck: random.Random, end: float) -> Steps:
        while time.monotonic() + (pause := luck.uniform(0, 60)) < end:
            yield pause
            fault = luck.choice(("killed", "frozen"))
            if worker.alive:
                self.happened[f"workers {fault}"] += 1
                worker.signal(signal.SIGKILL if fault == "killed" else signal.SIGSTOP)
            if fault == "frozen":
                yield luck.uniform(LOCK_SECONDS / 2, 2 * LOCK_SECONDS)
                worker.resume()

    def _break_brokers(self, luck: random.Random, end: float) -> Steps:
        brokers = self.cluster.brokers
        # Locks and the sessions of dead workers expire only under a broker that outlives them.
        for calm in itertools.chain([2 * LOCK_SECONDS], itertools.repeat(SESSION_SECONDS + 5)):
            yield min(calm, end - time.monotonic())
            for fault in ("leader killed", *luck.sample(BROKER_FAULTS, len(BROKER_FAULTS))):
                if time.monotonic() >= end:
                    return
                assert all(broker.alive for broker in brokers.values()), "a broker has ended by itself"
                self.happened[fault] += 1
                if fault == "all brokers killed":
                    victims = list(brokers)
                elif fault == "broker killed":
                    victims = [luck.choice(list(brokers))]
                else:
                    victims = [self.cluster.wait_led(TOPIC, 1)[0]]
                stop = signal.SIGTERM if fault == "leader restarted" else signal.SIGKILL
                yield from restart([brokers[it] for it in victims], stop, luck)
                yield luck.uniform(0, 6)


def _check(report: Report, queue: Queue, produced: list[str]) -> None:
    bootstrap = queue.cluster.bootstrap
    kinds = dict(map(str.split, produced))
    stored = {offset: line for offset, _, line in committed.read(bootstrap, TOPIC)[0]}
    letters = [(it.value().decode(), {key: text.decode() for key, text in it.headers()}) for it in _letters(bootstrap)]
    evidence = Evidence(
        (note for worker in queue.workers for note in worker.log_since().splitlines()),
        ((line.split()[0], int(headers["__dlq.errors.delivery.count"])) for line, headers in letters),
    )
    report.check_none(f"each of {len(kinds)} jobs is accepted or dead-lettered", list(evidence.lost(kinds)))
    report.check_none("no job comes again after its acceptance or rejection was confirmed", list(evidence.repeated()))
    report.check_none("no job comes before its delay or its backoff", list(evidence.early(DELAY_MS, BACKOFF_MS)))
    report.check_none("no delivery count passes the limit", list(evidence.beyond(DELIVERY_LIMIT)))
    report.check_none("each dead letter is rejected or exhausted", list(evidence.wrongly_dead(DELIVERY_LIMIT)))

    def names_its_job(line: str, headers: dict[str, str]) -> bool:
        *place, offset = (headers[f"__dlq.errors.{name}"] for name in ("group", "topic", "partition", "offset"))
        return place == [GROUP, TOPIC, "0"] and stored.get(int(offset)) == line

    report.check_none("each dead letter names its job", [str(it) for it in letters if not names_its_job(*it)])
    _check_eventful(report, queue.happened, evidence, kinds)


def _check_eventful(report: Report, happened: Counter[str], evidence: Evidence, kinds: dict[str, str]) -> None:
    """The other checks prove little unless all this has happened."""
    jobs = [(kinds[name], evidence.jobs[name]) for name in kinds]
    dead = Counter(kind for kind, job in jobs if job.letters)
    doomed = {"invalid", "hopeless", "poison"}
    report.check("jobs of each failing kind are dead-lettered", doomed <= set(dead), counted(dead))
    report.note("jobs with a second dead letter", str(sum(len(job.letters) > 1 for _, job in jobs)))
    again = sum(kind == "plain" and len(job.deliveries) > 1 for kind, job in jobs)
    report.check("faults have made plain jobs come again", again > 0, str(again))
    failures = Counter(error.partition(":")[0] for error in evidence.failures)
    report.check("acknowledgements of lost locks have failed", LOST_LOCK in failures, counted(failures))
    faults = {"workers killed", "workers frozen", "leader killed"}
    report.check("workers were killed and frozen, and leaders killed", faults <= set(happened))
    others = [job for kind, job in jobs if kind not in doomed]
    confirmed = sum(job.is_confirmed("accept") for job in others)
    detail = f"{confirmed} of {len(others)}"
    report.check("95% of the other jobs have a confirmed acceptance", confirmed >= 0.95 * len(others), detail)


def _letters(bootstrap: str) -> list[Message]:
    with closing(consumer(bootstrap)) as reader:
        reader.assign([TopicPartition(DEAD, 0, OFFSET_BEGINNING)])
        letters = []
        while not (message := until("the next dead letter", lambda: [*reader.consume(1, 1)], WITHIN)[0]).error():
            letters.append(message)
    if message.error().code() != KafkaError._PARTITION_EOF:
        raise KafkaException(message.error())
    return letters
