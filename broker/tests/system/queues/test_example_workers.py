"""The workers of docs/workers, and librdkafka with its default settings, on queues of `flotilla queue create`."""

import re
import shutil
import signal
import sys
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest

from jars import classpath, compiled, short_lived
from report import Report
from stage import Process, Stage, repository, run
from system.harness.node import Node
from until import until

WITHIN = 90

SOURCES = repository() / "docs/workers"
LOCK_SECONDS = 3
# Sets nothing but the two configs that have no default.
DEFAULT_WORKER = """
import os, sys, time
from confluent_kafka import ShareConsumer

consumer = ShareConsumer({"bootstrap.servers": os.environ["FLOTILLA_BOOTSTRAP"], "group.id": sys.argv[1]})
consumer.subscribe([sys.argv[1]])
while True:
    for job in consumer.poll(1.0):
        time.sleep(0.5)
        print("done:", job.value().decode(), flush=True)
"""


class Queue:
    """A new queue with running workers, which print `done: JOB` for each job."""

    def __init__(self, stage: Stage, node: Node, name: str, *flags: str) -> None:
        self._stage = stage
        self._node = node
        self.name = name
        self.workers: list[Process] = []
        node.run("queue", "create", name, *flags)

    def start(self, command: list[object], count: int) -> None:
        env = {"FLOTILLA_BOOTSTRAP": self._node.bootstrap, "FLOTILLA_URL": self._node.url()}
        for number in range(count):
            self.workers.append(self._stage.process(f"{self.name}-{number}", [*command, self.name], env=env))
            self.workers[-1].start()

    def send(self, *jobs: str) -> None:
        self._node.run("queue", "send", self.name, *jobs)

    def done_by_worker(self) -> list[list[str]]:
        return [re.findall(r"^done: (\S+)$", worker.log_since(), re.MULTILINE) for worker in self.workers]

    def done(self) -> Counter[str]:
        return Counter(job for jobs in self.done_by_worker() for job in jobs)

    def lag(self) -> int:
        return self._partition()["lag"]

    def locked(self) -> int:
        return self._partition()["records"]["locked"]

    def _partition(self) -> Any:
        return self._node.get(f"/groups/{self.name}")["partitions"][0]

    def wait_until_settled(self) -> None:
        until(f"{self.name} has no job left", lambda: self.lag() == 0, WITHIN, every=0.2)

    def dead_letters(self) -> str:
        return self._node.run("consume", f"{self.name}.dead", "--from-beginning", "--format", r"%v %h\n").stdout


@pytest.mark.timeout(600)
def test_the_workers_of_the_manual_do_their_jobs(stage, start_node, report):
    node = start_node()

    _default_workers(report, Queue(stage, node, "defaults"))
    for language, command in _examples(stage, report):
        flags = [f"--lock={LOCK_SECONDS}s", "--attempts=2", "--backoff=100ms"]
        _example(report, Queue(stage, node, language, *flags), command)


def _default_workers(report: Report, queue: Queue) -> None:
    """If one worker got the whole batch, it would need 50 s, and the locks would expire after 30 s."""
    jobs = [f"job-{number}" for number in range(100)]
    queue.start([sys.executable, "-c", DEFAULT_WORKER], 4)
    queue.send(*jobs)
    queue.wait_until_settled()

    shares = [len(done) for done in queue.done_by_worker()]
    report.check("four default workers run 100 jobs exactly once each", queue.done() == Counter(jobs), sum(shares))
    report.check("and share the work", min(shares) >= 10, shares)
    for worker in queue.workers:
        worker.kill()


def _examples(stage: Stage, report: Report) -> Iterator[tuple[str, list[object]]]:
    yield "python", [sys.executable, SOURCES / "worker.py"]
    yield "node", ["node", SOURCES / "worker.mjs"]

    if shutil.which("go"):
        run(["go", "build", "-o", stage.dir / "worker", SOURCES / "worker.go"], 300, {"CGO_ENABLED": "0"}, check=True)
        yield "go", [stage.dir / "worker"]
    else:
        report.skip("the worker in Go needs go")

    if libraries := classpath("clients/java"):
        yield "java", short_lived(compiled(libraries, SOURCES / "Worker.java", stage.dir / "classes"), "Worker")
    else:
        report.skip("the worker in Java needs java and mvn")


def _example(report: Report, queue: Queue, command: list[object]) -> None:
    """A job of the examples is a number of seconds to sleep."""
    jobs = [f"0.0{number}" for number in range(10, 30)]
    if queue.name != "python":
        jobs.insert(0, str(LOCK_SECONDS + 2))
    queue.start(command, 2)
    queue.send("invalid", *jobs)
    queue.wait_until_settled()

    is_once = queue.done() == Counter(jobs)
    report.check(f"{queue.name}: each job runs once, the longest for {max(jobs)} s", is_once, queue.done().total())
    letters = until("the dead letter is written", queue.dead_letters, WITHIN, every=0.5).splitlines()
    is_retried = len(letters) == 1 and letters[0].startswith("invalid ") and "delivery.count=2" in letters[0]
    report.check(f"{queue.name}: only the failing job is dead-lettered, after its attempts", is_retried, letters)

    queue.send("2")
    until("a worker runs the last job", lambda: queue.locked() or queue.done()["2"], WITHIN)
    for worker in queue.workers:
        worker.signal(signal.SIGTERM)
    until("the workers have stopped", lambda: not any(worker.alive for worker in queue.workers), WITHIN)
    is_finished = queue.done()["2"] == 1 and queue.lag() == 0
    report.check(f"{queue.name}: at SIGTERM, the running job is finished and accepted", is_finished)
