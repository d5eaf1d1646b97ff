"""Dead letters on their way back to the queue."""

import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from job_queue.queue import Queue, same, soon, values

from .operators import Operator

TAKES_LETTERS = {"errors.deadletterqueue.group.enable": True}


def play(report, cluster):
    operator = Operator(cluster)
    letters = Queue(cluster, "returns").create(partitions=2, **TAKES_LETTERS)
    queue = Queue(cluster, "orders").create(partitions=3)
    queue.register(dead_letter_topic=letters.topic)
    _round_trip(report, operator, queue, letters)
    _refusals(report, operator, queue, letters)
    _without_originals(report, operator, queue, letters)
    _awaiting(report, cluster)


def _redrive(queue, query=""):
    status, answer = queue.send("POST", f"/topics/{queue.topic}/redrive?consumer={queue.consumer}{query}")
    return {name: count for name, count in answer.items() if count} if status == 200 else (status, answer["error"])


def _headers(message):
    return {header["key"]: header["value"] for header in message["headers"]}


def _fail(report, queue, letters, **remarks):
    """Rejects all jobs, and waits for their letters."""
    wanted, leased = len(letters.messages()), queue.lease(100)
    queue.ack(remarks, reject=leased)
    soon(report, "the dead letters arrive", lambda: len(letters.messages()), wanted + len(leased))
    return leased


def _round_trip(report, operator, queue, letters):
    for number in range(3):
        queue.post(f"job {number}", f"partition={number}&key=k&header=trace={number}")
    _fail(report, queue, letters, reason="é" * 300)
    found = {(_headers(it)["trace"], _headers(it)["__dlq.errors.reason"]) for it in letters.messages()}
    shortened = "é" * 127 + "…" + "é" * 127
    same(report, "a dead letter has its job's headers, and the reason", found, {(it, shortened) for it in "012"})
    same(report, "a redrive takes up to `max`", _redrive(queue, "&max=1"), {"redriven": 1, "remaining": 2})
    same(
        report,
        "the command takes the rest",
        operator.group("redrive", queue.consumer).stdout,
        "redrove 2 jobs of orders\n",
    )
    same(report, "and then none is left", _redrive(queue), {})
    found = sorted((it["partition"], it["key"], it["value"], _headers(it)) for it in _fail(report, queue, letters))
    origins = [headers.pop("__job.id").split(":")[:3] for *_, headers in found]
    same(report, "each job keeps its identity", origins, [[queue.topic, str(it), "0"] for it in range(3)])
    wanted = [(it, "k", f"job {it}", {"trace": str(it), "__dlq.redrives": "1"}) for it in range(3)]
    same(report, "each job is back in its partition", found, wanted)

    place = "&".join(f"header=__dlq.errors.{it}" for it in ("partition=0", "offset=1", f"group={queue.consumer}"))
    letters.post("job 0", f"partition=0&key=k&{place}&header=__dlq.errors.topic={queue.topic}")
    letters.post("forged", f"partition=0&{place}&header=__dlq.errors.topic=elsewhere")
    same(report, "a repeated and a foreign letter are skipped", _redrive(queue), {"redriven": 3, "skipped": 2})
    counts = {_headers(it)["__dlq.redrives"] for it in _fail(report, queue, letters)}
    same(report, "a job counts its redrives", counts, {"2"})


def _refusals(report, operator, queue, letters):
    def refused(why, found, cause):
        report.check(f"a redrive is refused {why}", found[0] == 409 and cause in found[1], found)

    Queue(operator.cluster, "table").create(**{"cleanup.policy": "compact"})
    queue.send("POST", "/consumers", topic=queue.topic, consumer="auditor")
    refused("while another group would get the jobs", _redrive(queue), "force=true")
    refused("to a compacted topic", _redrive(queue, "&to=table"), "compacted")
    refused("to the dead-letter topic", _redrive(queue, f"&to={letters.topic}"), "itself")
    refused("without a dead-letter topic", _redrive(Queue(operator.cluster, queue.topic, "other")), "topic.name")
    second = Queue(operator.cluster, "second-chance").create()
    (counts,) = operator.json("redrive", queue.consumer, "--to", second.topic, "--max", "1")["topics"]
    same(report, "--to sends jobs elsewhere", (counts["redriven"], len(second.messages())), (1, 1))
    same(report, "force sends them anyway", _redrive(queue, "&force=true"), {"redriven": 2})


def _without_originals(report, operator, queue, letters):
    copied = values(_fail(report, queue, letters))
    operator.json("alter", queue.consumer, "-c", "errors.deadletterqueue.copy.record.enable=false")
    queue.add(["bare"], partition=0)
    _fail(report, queue, letters)
    queue.delete()
    queue.create(partitions=3)
    for partition in range(3):
        queue.add(["innocent"] * 5, partition)
    same(report, "in a topic that was created again, only copies count", _redrive(queue), {"redriven": 2, "missing": 1})
    same(report, "and no other job is sent", values(queue.messages()), ["innocent"] * 15 + copied)


def _awaiting(report: Any, cluster: Any) -> None:
    """Two queues share a dead-letter topic. Their letters have no copies, and their producer's clock is ahead."""
    letters = Queue(cluster, "shared-letters").create(partitions=1, **TAKES_LETTERS)
    mail, images = (Queue(cluster, name, f"{name}-workers").create(partitions=1) for name in ("outbox", "thumbnails"))
    for queue, jobs in ((mail, 8), (images, 3)):
        queue.register(dead_letter_topic=letters.topic)
        Operator(cluster).json("alter", queue.consumer, "-c", "errors.deadletterqueue.copy.record.enable=false")
        for number in range(jobs):
            queue.post(f"job {number}", f"timestamp_ms={time.time_ns() // 10**6 + 600_000}")
        _fail(report, queue, letters, reason="no route")

    def counts() -> list[int]:
        groups = {it["group"]: it for it in mail.send("GET", "/groups")[1]["groups"]}
        return [groups[queue.consumer]["awaiting_redrive"] for queue in (mail, images)]

    def listed(query: str) -> Any:
        return mail.send("GET", f"/topics/{mail.topic}/dead-letters?consumer={mail.consumer}{query}")[1]

    soon(report, "each queue counts its own dead letters", counts, [8, 3])
    page = listed("&max=1&partition=0&offset=2")
    found = [(it["value"], it["reason"], it["attempts"]) for it in page["dead_letters"]], page["next"]
    same(report, "the list has each job", found, ([("job 2", "no route", 1)], {"partition": 0, "offset": 3}))

    with ThreadPoolExecutor() as pool:
        sent = list(pool.map(lambda offset: _redrive(mail, f"&partition=0&offset={offset}"), (1, 3, 5, 6)))
    same(report, "several brokers redrive single jobs at the same time", sent, [{"redriven": 1}] * 4)
    soon(report, "those jobs no longer count", counts, [4, 3])
    same(report, "and are not listed", [it["offset"] for it in listed("")["dead_letters"]], [0, 2, 4, 7])
    same(report, "a whole redrive sends only the others", _redrive(mail), {"redriven": 4, "skipped": 3})
    soon(report, "the other queue keeps its count", counts, [0, 3])
