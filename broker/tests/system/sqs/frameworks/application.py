"""Runs the small applications, and reads what they print.

`PROGRAM work` is a worker for the queue `jobs`, and `PROGRAM send JOB...` sends jobs. A job is its name:

- `flaky` fails in its first attempt, and `doomed` in every attempt;
- `delayed` is sent with a delay of `DELAY` seconds;
- `long` takes 35 seconds, which is longer than a default lock;
- any other job succeeds at once.

The programs print `sending JOB at TIME`, `started JOB at TIME` and `finished JOB at TIME`, in Unix milliseconds.
"""

import json
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from stage import Process, Stage, target_directory
from system.sqs.clients import counts
from until import until

SOURCES = Path(__file__).parent
DELAY = 3
ATTEMPTS = 3
WITHIN = 120


def installed(name: str) -> Path:
    """The folder in which .ci/setup has installed a client."""
    home = target_directory() / "e2e/sqs" / name
    if not home.exists():
        pytest.skip(f"{home} is missing: run .ci/setup without E2E_SETUP=basic")
    return home


class Application:
    """A program that runs in the stage's directory, and finds its settings there."""

    def __init__(self, stage: Stage, command: Sequence[object], env: Mapping[str, str] | None = None) -> None:
        self.workers: list[Process] = []
        self._stage = stage
        self._command = command
        self._env = env
        self._processes: list[Process] = []

    def start(self, action: str, *words: str) -> Process:
        name = f"{action}-{len(self._processes) + 1}"
        process = self._stage.process(name, [*self._command, action, *words], env=self._env, cwd=self._stage.dir)
        self._processes.append(process.start())
        return process

    def start_worker(self) -> Process:
        self.workers.append(self.start("work"))
        return self.workers[-1]

    def send(self, *jobs: str) -> None:
        sender = self.start("send", *jobs)
        assert sender.child.wait(WITHIN) == 0, sender.log_since()

    def times(self, event: str) -> list[tuple[str, int]]:
        """The job and the time of each line about this event."""
        output = "".join(process.log_since() for process in self._processes)
        return [(job, int(time)) for job, time in re.findall(rf"\b{event} (\S+) at (\d+)\n", output)]

    def count(self, event: str) -> Counter[str]:
        return Counter(job for job, _ in self.times(event))

    def wait_finished(self, *jobs: str) -> None:
        def are_finished() -> bool:
            for worker in self.workers:
                assert worker.alive, f"{worker.name} has exited: {worker.log_since()[-2000:]}"
            return set(jobs) <= set(self.count("finished"))

        until(f"{len(jobs)} jobs finish, such as {jobs[-1]}", are_finished, WITHIN, every=0.2)

    def waited(self, job: str) -> float:
        """The seconds between the sending of a job and its last start."""
        return (dict(self.times("started"))[job] - dict(self.times("sending"))[job]) / 1000


def create_queues(sqs: Any, timeout: int) -> None:
    """Creates `jobs` with this visibility timeout, and its dead-letter queue `failed`."""
    failed = sqs.create_queue(QueueName="failed")["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=failed, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]

    policy = json.dumps({"deadLetterTargetArn": arn, "maxReceiveCount": ATTEMPTS})
    sqs.create_queue(QueueName="jobs", Attributes={"VisibilityTimeout": str(timeout), "RedrivePolicy": policy})


def wait_empty(sqs: Any, queue: str) -> None:
    url = sqs.get_queue_url(QueueName=queue)["QueueUrl"]
    until(f"the queue {queue} is empty", lambda: counts(sqs, url) == (0, 0, 0), WITHIN, every=0.2)


def run_each_kind_of_job(application: Application, sqs: Any) -> str:
    """Runs a job, a retry, a delayed job, a long job and a dead letter. Returns the dead letter's body."""
    application.send("plain")
    application.wait_finished("plain")

    application.send("delayed", "flaky", "doomed", "long")
    application.wait_finished("delayed", "flaky", "long")
    wait_empty(sqs, "jobs")

    assert application.count("started") == {"plain": 1, "delayed": 1, "flaky": 2, "doomed": ATTEMPTS, "long": 1}
    assert application.waited("delayed") >= DELAY

    failed = sqs.get_queue_url(QueueName="failed")["QueueUrl"]
    [letter] = sqs.receive_message(QueueUrl=failed, MaxNumberOfMessages=10, WaitTimeSeconds=20)["Messages"]
    return letter["Body"]
