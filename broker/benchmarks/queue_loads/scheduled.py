"""Jobs with scattered times and a worker over HTTP that waits for them, as loads of a benchmark."""

import random
import statistics
import time

from confluent_kafka import Producer

from cluster import Cluster
from job_queue.queue import WITHIN, Queue

DELAY = "share.delivery.delay.ms"
# The default of share.partition.max.delayed.records.
BOUND = 10_000
JOBS_PER_SECOND = 1000
LEAD_SECONDS = 2
# With one job to a request, the worker would measure itself.
JOBS_PER_LEASE = 100


def _schedule(cluster: Cluster, name: str, jobs: int, shuffled: int) -> Queue:
    """A queue whose jobs come due at an even rate. Each run of `shuffled` jobs is in a random order."""
    queue = Queue(cluster, name).create(**{DELAY: 0})
    queue.register()
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0, "batch.size": 16 << 10})
    first, luck = time.time() + LEAD_SECONDS, random.Random(jobs)
    for start in range(0, jobs, shuffled):
        for number in luck.sample(range(start, start + shuffled), shuffled):
            producer.produce(name, b"x" * 100, timestamp=int((first + number / JOBS_PER_SECOND) * 1000))
    assert producer.flush(WITHIN) == 0
    return queue


def _work(queue: Queue) -> list[float]:
    """Takes jobs with one request, and returns how late each was, in milliseconds."""
    status, answer = queue.try_lease(JOBS_PER_LEASE, wait_ms=1000)
    jobs, now_ms = answer["messages"] if status == 200 else [], time.time() * 1000
    if jobs:
        queue.ack(accept=jobs)
    return [now_ms - job["timestamp_ms"] for job in jobs]


def lateness(cluster: Cluster, name: str) -> float:
    """The p99 in milliseconds, of as many jobs as the bound allows."""
    queue, late = _schedule(cluster, name, BOUND, BOUND), []
    while len(late) < BOUND:
        late += _work(queue)
    assert min(late) >= 0, f"a job came {-min(late)} ms early"
    return statistics.quantiles(late, n=100)[-1]


def failover(cluster: Cluster, name: str) -> float:
    """The seconds from SIGKILL of a leader at the bound until the worker has its next job."""
    queue = _schedule(cluster, name, 3 * BOUND, BOUND // 10)
    while not (_work(queue) and queue.group()["partitions"][0]["at_delay_bound"]):
        pass
    return next_lease_after_kill(cluster, queue)[0]


def next_lease_after_kill(cluster: Cluster, queue: Queue) -> tuple[float, list[dict[str, object]]]:
    """Kills the leader. Returns the seconds until a worker has jobs, and those jobs, which it accepts."""
    leader = cluster.brokers[cluster.wait_led(queue.topic, 1)[0]]
    begin = time.monotonic()
    leader.kill()
    while not (jobs := queue.try_lease(1, wait_ms=1000)[1].get("messages")):
        pass
    taken = time.monotonic() - begin
    queue.ack(accept=jobs)
    leader.start()
    cluster.wait_ready().wait_no_problems("after the kill")
    return taken, jobs
