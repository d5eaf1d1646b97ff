"""The fixtures `states-*`: a killed node with a job in every state, and with queues and an access key of SQS.

The node restarts with its clock at the time of the kill, so that nothing expires.
"""

import json
import time
from pathlib import Path
from typing import Any

from clock import DAY, Clock
from job_queue.queue import same, soon
from report import Report
from stage import Stage
from system.harness.node import Node
from system.queues.http_queue import WITHIN, HttpQueue
from system.sqs import steps
from system.sqs.clients import client, counts
from system.sqs.signing import create_key
from until import until

HOUR_MS = 3_600_000
# The unfinished jobs of each queue. A job's value is also its deduplication id.
STATES = {
    "mail": {
        "running": "running",
        "released": "retrying",
        "postponed": "scheduled",
        "scheduled": "scheduled",
        "waiting": "waiting",
    },
    "orders": {"pay": "held", "ship": "blocked"},
    "paused": {"invoice": "waiting"},
}
ENDINGS = {"accepted": "finished", "rejected": "failed", "cancelled": "cancelled"}


def _node(stage: Stage) -> Node:
    return Node(stage, data=stage.dir / "data-1")


def _clients_file(stage: Stage) -> Path:
    """Contains what workers and users hold. A fixture includes only the folders `data-*`."""
    return stage.dir / "data-clients/held.json"


def _send(node: Node, queue: str, job: str, *flags: str) -> Any:
    return node.json("queue", "send", queue, "--id", job, *flags, job)


def _states(node: Node, queue: str) -> dict[str, str]:
    return {job["value"]: job["state"] for job in node.json("queue", "jobs", queue)["jobs"]}


def _failed(node: Node, queue: str) -> list[str]:
    return [job["value"] for job in node.json("queue", "jobs", queue, "--state=failed")["jobs"]]


def write(stage: Stage) -> None:
    node = _node(stage).start()
    held: dict[str, Any] = {"job": _write_queues(node), **_write_sqs(node)}
    held["key"], _ = create_key(node, "shop")

    _clients_file(stage).parent.mkdir()
    _clients_file(stage).write_text(json.dumps(held))


def _write_queues(node: Node) -> dict[str, Any]:
    """Returns the running job."""
    node.run("queue", "create", "mail", "--lock=1h", "--backoff=1h")
    mail = HttpQueue([node], "mail")
    verdicts: list[tuple[str, str, dict[str, int]]] = [
        ("accepted", "accept", {}),
        ("rejected", "reject", {}),
        ("released", "release", {}),
        ("postponed", "postpone", {"delay_ms": 5 * HOUR_MS}),
        # A renewal stores the lock.
        ("running", "renew", {}),
    ]
    for value, verdict, remarks in verdicts:
        _send(node, "mail", value)
        (job,) = mail.take(value)
        assert mail.ack(verdict, job, **remarks) == ["done"]

    _send(node, "mail", "scheduled", "--delay=20d")
    _send(node, "mail", "cancelled")
    node.run("queue", "cancel", "mail", "--id=cancelled")
    _send(node, "mail", "waiting")

    node.run("queue", "create", "orders", "--ordered", "--on-failure=hold")
    orders = HttpQueue([node], "orders")
    for value in STATES["orders"]:
        _send(node, "orders", value, "--key=ann")
    assert orders.ack("reject", *orders.take("pay")) == ["done"]

    node.run("queue", "create", "paused")
    node.run("queue", "pause", "paused")
    _send(node, "paused", "invoice")

    def is_complete() -> bool:
        found = {queue: _states(node, queue) for queue in STATES}
        if found != STATES or _failed(node, "mail") != ["rejected"]:
            raise ValueError(found)
        return True

    until("the jobs have their states", is_complete, WITHIN, ignoring=ValueError)
    return job


def _write_sqs(node: Node) -> dict[str, Any]:
    """Returns the message that is in flight."""
    sqs = client(node)
    letters = steps.create(sqs, "letters")
    tasks = steps.create(sqs, "tasks", "letters", MessageRetentionPeriod=str(DAY))
    sqs.tag_queue(QueueUrl=tasks, Tags={"team": "shop"})

    steps.send(sqs, tasks, "deleted")
    steps.delete(sqs, tasks, *steps.receive(sqs, tasks))
    steps.send(sqs, tasks, "dead")
    steps.fail(sqs, tasks)
    until("the dead letter arrives", lambda: counts(sqs, letters) == (1, 0, 0), WITHIN)

    steps.send(sqs, tasks, "in flight")
    (message,) = steps.receive(sqs, tasks)
    sqs.change_message_visibility(QueueUrl=tasks, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=3600)
    sqs.send_message(QueueUrl=tasks, MessageBody="delayed", DelaySeconds=900)
    attributes = {"size": {"DataType": "Number", "StringValue": "7"}}
    sqs.send_message(QueueUrl=tasks, MessageBody="visible", MessageAttributes=attributes)

    steps.send(sqs, steps.create(sqs, "events.fifo"), "first", "second")
    return {"message": message}


def read(stage: Stage, report: Report) -> None:
    node = _node(stage)
    clock = Clock(stage)
    clock.move(int(_clients_file(stage).stat().st_mtime - time.time()) + 30)
    clock.rule(node.process)
    node.start("--moved")

    held = json.loads(_clients_file(stage).read_text())
    soon(report, "the jobs have their states", lambda: {queue: _states(node, queue) for queue in STATES}, STATES)
    same(report, "the failed job is there", _failed(node, "mail"), ["rejected"])
    endings = {job: node.json("queue", "show", "mail", "--id", job)["state"] for job in ENDINGS}
    same(report, "the ids know how their jobs have ended", endings, ENDINGS)
    same(report, "the old receipt is valid", HttpQueue([node], "mail").ack("accept", held["job"]), ["done"])

    _check_sqs(node, held["message"], report)
    keys = node.run("user", "key", "list").stdout
    report.check("the user has the access key", held["key"] in keys)

    clock.move(21 * DAY)
    _check_three_weeks_later(node, report)


def _check_sqs(node: Node, in_flight: steps.Message, report: Report) -> None:
    sqs = client(node)
    tasks, letters, events = (sqs.get_queue_url(QueueName=it)["QueueUrl"] for it in ("tasks", "letters", "events.fifo"))
    soon(report, "SQS counts a visible, a hidden and a delayed message", lambda: counts(sqs, tasks), (1, 1, 1))

    attributes = sqs.get_queue_attributes(QueueUrl=tasks, AttributeNames=["All"])["Attributes"]
    policy = json.loads(attributes["RedrivePolicy"])
    tags = sqs.list_queue_tags(QueueUrl=tasks)["Tags"]
    found = attributes["MessageRetentionPeriod"], policy["deadLetterTargetArn"], tags
    same(report, "the queue has its attributes and tags", found, (str(DAY), steps.arn("letters"), {"team": "shop"}))

    # The unpacked directory is a cold copy, so it may reuse the offset of a later handle.
    entries = [{"Id": "old", "ReceiptHandle": in_flight["ReceiptHandle"]}]
    failed = sqs.delete_message_batch(QueueUrl=tasks, Entries=entries).get("Failed", [])
    same(report, "the old receipt handle is refused", [it["Code"] for it in failed], ["ReceiptHandleIsInvalid"])
    same(report, "its message stays hidden", counts(sqs, tasks), (1, 1, 1))

    (visible,) = steps.receive(sqs, tasks)
    found_message = visible["Body"], visible["MessageAttributes"]["size"]["StringValue"]
    same(report, "the message has its attribute", found_message, ("visible", "7"))
    same(report, "the dead letter is in its queue", steps.bodies(steps.receive(sqs, letters)), ["dead"])

    steps.send(sqs, events, "first")
    soon(report, "the FIFO queue remembers its ids", lambda: counts(sqs, events), (2, 0, 0))


def _check_three_weeks_later(node: Node, report: Report) -> None:
    """The queues were created with a retention of 14 days."""
    node.restart()
    node.run("queue", "resume", "paused")
    node.run("queue", "retry", "orders", "0:0")

    due = {"mail": ["postponed", "released", "scheduled", "waiting"], "orders": ["pay", "ship"], "paused": ["invoice"]}
    for name, values in due.items():
        queue = HttpQueue([node], name)
        ran = []
        for _ in values:
            (job,) = until(f"{name} delivers a job", lambda queue=queue: queue.lease(wait_ms=1000), WITHIN)
            queue.accept(job)
            ran.append(job["value"])
        same(report, f"three weeks later, the jobs of {name} run", sorted(ran), values)
