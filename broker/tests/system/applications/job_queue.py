"""A job queue with scheduled jobs. Its first job is due in a week, so the queue's start offset never moves."""

import json
import random
from dataclasses import dataclass, replace

from raw_client import WITHIN, Client, batch
from raw_members import ShareMember
from recovery.bucket import now_ms
from stage import binary, run
from until import until

from .journal import Job, Journal

# The name of the topic and of the share group.
QUEUE = "mail"
WEEK_MS = 7 * 86_400_000
CONFIGS = {"retention.ms": -1, "share.delivery.delay.ms": 0, "message.timestamp.after.max.ms": 2 * WEEK_MS}
RELEASE = 2


@dataclass(frozen=True)
class QueueState:
    end: int
    # The offsets that `queue jobs` lists, and those that a worker has received in its first fetch.
    listed: set[int]
    delivered: set[int]
    time_ms: int


class JobQueue:
    def __init__(self, client: Client, journal: Journal, luck: random.Random) -> None:
        self._client = client
        self._luck = luck
        self._worker = ShareMember(client, QUEUE, [QUEUE])

        # A copy of a cluster may lack the last jobs.
        end = client.offset(QUEUE, 0, -1)
        self._jobs = journal.jobs = {offset: job for offset, job in journal.jobs.items() if offset < end}
        if not self._jobs:
            self._send(WEEK_MS)

    def step(self) -> None:
        """Runs the jobs that are due, and then sends more, so that a job is always waiting."""
        settled = self._worker.take()
        # A repeated request can write a job twice, and the journal has only the second copy.
        for offset in self._jobs.keys() & self._worker.acquired:
            settled_ms = now_ms() if offset in settled else None
            self._jobs[offset] = replace(self._jobs[offset], is_taken=True, settled_ms=settled_ms)
        self._worker.acquired.clear()

        if self._luck.random() < 0.2:
            self._send(WEEK_MS if self._luck.random() < 0.1 else self._luck.randint(500, 5_000))
        self._send(0)

    def _send(self, delay_ms: int) -> None:
        due_ms = now_ms() + delay_ms
        offset = self._client.produce(QUEUE, 0, batch([(None, b"job")], due_ms))
        self._jobs[offset] = Job(now_ms(), due_ms)


def create(client: Client) -> None:
    client.create_topics([QUEUE], 1, CONFIGS)
    topics = [{"TopicName": QUEUE, "Partitions": [{"PartitionIndex": 0, "StartOffset": 0}]}]
    client.ask_group("AlterShareGroupOffsets", 0, GroupId=QUEUE, Topics=topics)


def inspect(client: Client, bootstrap: str, journal: Journal) -> QueueState:
    """Settles nothing: the worker releases the jobs that it receives."""
    end = client.offset(QUEUE, 0, -1)
    command = [binary("flotilla"), "queue", "jobs", QUEUE, "--max", end + 1, "--json", "--bootstrap", bootstrap]
    listed = {job["offset"] for job in json.loads(run(command, WITHIN, check=True).stdout)["jobs"]}

    worker = ShareMember(client, QUEUE, [QUEUE])
    if any(journal.jobs[offset].due_ms < now_ms() for offset in listed & journal.jobs.keys()):
        until("a worker receives the waiting jobs", lambda: worker.take(RELEASE, wait_ms=500), WITHIN)
    return QueueState(end, listed, set(worker.acquired), now_ms())
