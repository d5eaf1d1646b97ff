"""Fills a queue with many scheduled or failed jobs."""

from system.harness.node import Node
from system.queues.http_queue import WITHIN, HttpQueue
from until import until


def create(node: Node, name: str, *flags: str) -> HttpQueue:
    node.run("queue", "create", name, "--max-fetch=0", *flags)
    return HttpQueue([node], name)


def fail(queue: HttpQueue, count: int) -> None:
    """Sends jobs whose values count from 0, and waits for their dead letters."""
    queue.send(*({"value": str(number)} for number in range(count)))
    while count:
        jobs = queue.lease(count, 5_000)
        queue.ack("reject", *jobs)
        count -= len(jobs)

    unfinished = f"/topics/{queue.name}/jobs?consumer={queue.name}&max=1"
    until("the dead letters are written", lambda: not queue.call("GET", unfinished)[1]["jobs"], WITHIN)


def ids(offsets: range) -> list[str]:
    return [f"0:{offset}" for offset in offsets]


def reminders(count: int, **fields: object) -> list[dict[str, object]]:
    return [{"id": f"job-{number}", "value": "job", **fields} for number in range(count)]
