"""An ordered queue whose leader has read as far ahead as it may, as a load of a benchmark."""

import time

from confluent_kafka import Producer

from cluster import Cluster
from job_queue.queue import WITHIN, Queue
from until import until

# The default of share.partition.max.blocked.ranges, without the 1 % within which the leader does not continue to read.
RANGES = 99_000
DAY_MS = 86_400_000


def failover(cluster: Cluster, name: str) -> float:
    """Seconds from SIGKILL of the leader until a worker has the only available job, the last that was read."""
    queue = Queue(cluster, name, name)
    assert queue.send("POST", "/queues", name=name, ordered=True)[0] == 201

    producer = Producer({"bootstrap.servers": cluster.bootstrap, "log_level": 0, "queue.buffering.max.messages": 0})
    for key in ["a", "b"] * (RANGES // 2) + ["free"] + ["a", "b"] * RANGES:
        producer.produce(name, b"x" * 100, key)
    assert producer.flush(WITHIN) == 0

    for _ in range(2):
        queue.ack({"delay_ms": DAY_MS}, postpone=queue.lease(wait_ms=20_000))
    queue.ack({"delay_ms": 0}, postpone=queue.lease(wait_ms=20_000))
    until("the queue is at its limit", lambda: queue.group()["jobs"]["at_blocked_limit"], WITHIN)

    leader = cluster.brokers[cluster.wait_led(name, 1)[0]]
    begin = time.monotonic()
    leader.kill()
    jobs = until("a job is delivered", lambda: queue.try_lease(1, wait_ms=1000)[1].get("messages"), WITHIN, every=0)
    taken = time.monotonic() - begin
    assert jobs[0]["key"] == "free", jobs

    queue.ack(accept=jobs)
    leader.start()
    cluster.wait_ready().wait_no_problems("after the kill")
    return taken
