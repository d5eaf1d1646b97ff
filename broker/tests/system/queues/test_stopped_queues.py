"""Queues that are stalled, paused or purged, or that have dropped jobs, and what the status says about them."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from confluent_kafka import ShareConsumer

from cluster import Cluster
from job_queue.queue import WITHIN, Queue, same, soon, values
from report import Report
from stage import Stage
from until import until

from .operators import Operator

TOMORROW = "delay_ms=86400000"


@pytest.mark.timeout(300)
def test_a_queue_that_delivers_nothing_says_why(stage: Stage, report: Report) -> None:
    operator = Operator(Cluster(stage, over_http=True).start().wait_ready())
    for part in (_scheduled, _failing, _paused, _purged, _dropped):
        part(report, operator)


def _create(operator: Operator, name: str, **settings: int) -> Queue:
    queue = Queue(operator.cluster, name, name)
    status, answer = queue.send("POST", "/queues", name=name, **settings)
    assert status == 201, answer

    operator.json("alter", name, "-c", "share.partition.max.delayed.records=2")
    return queue


def _run(operator: Operator, *words: str) -> str:
    done = operator.run(*words)
    assert done.returncode == 0, done.stderr
    return str(done.stdout)


def _status(operator: Operator, text: str) -> tuple[bool, bool]:
    """Whether the status contains the text, and whether it is healthy."""
    done = operator.cluster.manager("status")
    return text in done.stdout, done.returncode == 0


def _scheduled(report: Report, operator: Operator) -> None:
    queue = _create(operator, "scheduled")
    for _ in range(4):
        queue.post("later", TOMORROW)
    soon(report, "all jobs are delayed", queue.records, {"delayed": 4})
    soon(report, "unread jobs are a notice", lambda: _status(operator, "holds back 2 jobs"), (True, True))

    _run(operator, "produce", "scheduled", "urgent")
    soon(report, "a due job is a problem", lambda: _status(operator, "holds back 3 jobs"), (True, False))
    same(report, "and counts as waiting", queue.records(), {"delayed": 4, "waiting": 1})

    _run(operator, "queue", "cancel", "scheduled", "0:4")
    soon(report, "until it is cancelled", lambda: _status(operator, "holds back 2 jobs"), (True, True))

    _run(operator, "produce", "scheduled", "urgent")
    operator.json("alter", "scheduled", "-c", "share.partition.max.delayed.records=9")
    same(report, "a higher limit releases a job", values(queue.lease(wait_ms=20_000)), ["urgent"])
    soon(report, "and ends the report", lambda: _status(operator, "holds back"), (False, True))


def _failing(report: Report, operator: Operator) -> None:
    queue = _create(operator, "failing", backoff_ms=600_000)
    queue.add(["a", "b", "c"])
    for _ in range(2):
        queue.ack(release=queue.lease(wait_ms=20_000))
    soon(report, "retries stall a queue too", lambda: _status(operator, "holds back 1 job"), (True, False))

    _run(operator, "queue", "purge", "failing", "--yes")
    soon(report, "a purge leaves nothing to report", lambda: _status(operator, "'failing'"), (False, True))


def _paused(report: Report, operator: Operator) -> None:
    queue = _create(operator, "paused", attempts=1, lock_ms=300_000)
    queue.add(["running", "a", "b"])
    running = queue.lease(wait_ms=20_000)
    _run(operator, "queue", "pause", "paused")

    configs = {"bootstrap.servers": operator.cluster.bootstrap, "group.id": "paused"}
    with closing(ShareConsumer(configs)) as consumer, ThreadPoolExecutor() as pool:
        consumer.subscribe(["paused"])
        soon(report, "a pause is a notice", lambda: _status(operator, "is paused"), (True, True))
        same(report, "no worker gets a job", (len(consumer.poll(3)), queue.lease()), (0, []))

        waiting = pool.submit(queue.lease, wait_ms=20_000)
        same(report, "a running job is renewed", queue.ack(renew=running), (200, ["done"]))
        queue.ack(release=running)
        soon(report, "its only attempt fails", queue.records, {"waiting": 2, "archived": 1, "dead_lettered": 1})

        _run(operator, "queue", "resume", "paused")
        same(report, "a waiting lease gets a job after the resume", len(waiting.result()), 1)
        until("the Kafka client gets the other job", lambda: len(consumer.poll(1)), WITHIN)


def _purged(report: Report, operator: Operator) -> None:
    queue = _create(operator, "purged")
    other = Queue(operator.cluster, "purged", "auditors")
    other.register()
    queue.post("later", TOMORROW)
    queue.add(["running", "waiting"])
    running = queue.lease(wait_ms=20_000)

    report.check("a purge counts its jobs", "2 jobs" in _run(operator, "queue", "purge", "purged", "--yes"))
    same(report, "a running job can finish", (queue.ack(accept=running), queue.records()), ((200, ["done"]), {}))
    soon(report, "another group keeps its jobs", other.records, {"delayed": 1, "waiting": 2})


def _dropped(report: Report, operator: Operator) -> None:
    queue = _create(operator, "trimmed")
    queue.add(["done", "a", "b"])
    queue.ack(accept=queue.lease(wait_ms=20_000))
    _run(operator, "topic", "trim", "trimmed", "--to", "3", "--yes")
    notice = "has dropped 2 records of share group 'trimmed'"
    soon(report, "deleted jobs are a notice", lambda: _status(operator, notice), (True, True))

    operator.cluster.kill_all()
    operator.cluster.start().wait_ready()
    soon(report, "also after a restart", lambda: _status(operator, notice), (True, True))
