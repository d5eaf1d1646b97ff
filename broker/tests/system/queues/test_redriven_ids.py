"""A deduplication id follows its job through redrives and replacements, and into other clusters."""

import pytest
from confluent_kafka import Producer

from linked import Link
from system.harness.node import Node
from until import until

from .http_queue import WITHIN, HttpQueue


def _start(start_node, *flags: object, **options: object) -> tuple[Node, HttpQueue]:
    node = start_node(*flags, **options)
    node.run("queue", "create", "mail", "--max-fetch=0", "--lock=5m")
    return node, HttpQueue([node], "mail")


def _fail(node: Node, queue: HttpQueue, *values: str) -> None:
    def failed() -> int:
        return len(node.json("queue", "jobs", "mail", "--state=failed")["jobs"])

    before = failed()
    queue.ack("reject", *queue.take(*values))
    until("the dead letters are written", lambda: failed() == before + len(values), WITHIN)


def _replace(queue: HttpQueue, value: str) -> None:
    queue.send({"id": "pay", "value": value, "replace": True})


def _forget_ids(node: Node) -> None:
    node.run("topic", "alter", "mail", "--config=job.id.window.ms=1000")
    until("the ids are forgotten", lambda: node.metric("flotilla_job_ids") == 0, WITHIN, every=0.5)


def test_a_redrive_and_a_replacement_run_one_job_in_either_order(start_node):
    node, queue = _start(start_node)
    queue.send({"id": "pay", "value": "20"})
    for _ in range(2):
        _fail(node, queue, "20")
        node.run("queue", "redrive", "mail")
    assert queue.send({"id": "pay", "value": "20"})[0]["state"] == "waiting"

    _replace(queue, "25")
    queue.send({"value": "plain"}, {"id": "other", "value": "other"})
    _fail(node, queue, "25", "plain", "other")
    _replace(queue, "30")
    queue.accept(*queue.take("30"))

    redrive = node.run("queue", "redrive", "mail")
    assert "redrove 2 jobs" in redrive.stdout and "Skipped 1 dead letter: a later job" in redrive.stderr
    node.run("queue", "cancel", "mail", "--id=other")
    queue.take("plain")


@pytest.mark.parametrize("runs", [[()], [("0:0",), ("0:1",)], [("0:1",), ("0:0",)]])
def test_only_the_last_version_returns_although_the_id_is_forgotten(start_node, runs):
    node, queue = _start(start_node)
    for value in ("20", "25"):
        _replace(queue, value)
        _fail(node, queue, value)
    _forget_ids(node)

    for jobs in runs:
        node.run("queue", "redrive", "mail", *jobs)
    queue.take("25")


def test_only_the_replacement_of_a_finished_job_has_a_new_identity(start_node):
    node, queue = _start(start_node)

    def finish(value: str) -> str:
        (job,) = queue.take(value)
        queue.accept(job)
        return job["identity"]

    queue.send({"id": "pay", "value": "10"})
    _replace(queue, "20")
    assert finish("20") == "pay"

    _replace(queue, "20")
    second = node.json("queue", "show", "mail", "--id=pay")["identity"]
    _replace(queue, "25")
    _fail(node, queue, "25")
    node.run("queue", "redrive", "mail")
    assert second.startswith("pay#") and finish("25") == second

    _forget_ids(node)
    _replace(queue, "30")
    assert finish("30") not in ("pay", second)


def test_a_standby_knows_how_each_job_has_ended(stage, start_node):
    source, queue = _start(start_node, name="source")
    destination = start_node()
    link = Link(stage, source.bootstrap, destination.bootstrap)

    # The link skips the first jobs with a start offset, and settles the later jobs behind a scheduled job.
    for part in "12":
        queue.send({"id": f"failed{part}", "value": "job"})
        _fail(source, queue, "job")
        queue.send({"id": f"cancelled{part}", "value": "job"}, {"id": f"finished{part}", "value": "job"})
        source.run("queue", "cancel", "mail", f"--id=cancelled{part}")
        queue.accept(*queue.take("job"))
        queue.send({"id": f"scheduled{part}", "value": "job", "delay_ms": 3_600_000})

    link.start()
    until("the standby has caught up", lambda: link.command("verify").returncode == 0, WITHIN, every=0.5)
    assert link.command("promote").returncode == 0

    states = ["failed", "cancelled", "finished", "scheduled"]
    repeats = [{"id": state + part, "value": "job"} for part in "12" for state in states]
    assert [repeat.get("state") for repeat in HttpQueue([destination], "mail").send(*repeats)] == 2 * states


@pytest.mark.parametrize("headers", [{}, {"Idempotency-Key": "large"}])
def test_a_job_of_the_largest_size_fails_and_is_redriven_repeatedly(start_node, headers):
    node, queue = _start(start_node)

    def is_stored(size: int) -> bool:
        return queue.call("POST", "/topics/mail/messages", b"x" * size, headers)[0] == 201

    largest = "x" * next(size for size in range(1_048_520, 0, -1) if is_stored(size))
    queue.send({"value": "small"})

    # The second redrive finds only the copies in the dead letters.
    for is_trimmed in (False, True, False):
        _fail(node, queue, largest, "small")
        if is_trimmed:
            node.run("topic", "trim", "mail", "--to=end", "--yes")
        node.run("queue", "redrive", "mail")
    queue.take(largest, "small")


def test_a_job_that_fits_only_with_compression_is_redriven(start_node):
    node, queue = _start(start_node)
    value = "x" * 2_000_000
    producer = Producer({"bootstrap.servers": node.bootstrap, "compression.type": "gzip", "message.max.bytes": 3 << 20})
    producer.produce("mail", value)
    assert producer.flush(WITHIN) == 0

    _fail(node, queue, value)
    node.run("topic", "trim", "mail", "--to=end", "--yes")
    node.run("queue", "redrive", "mail")
    queue.take(value)


def test_a_refusal_advises_a_redrive_only_for_a_dead_letter(start_node):
    node, queue = _start(start_node)

    def refusal(verb: str, *arguments: str) -> str:
        refused = node.run("queue", verb, "mail", *arguments, check=False)
        assert refused.returncode == 1
        return refused.stderr

    queue.send({"id": "done", "value": "done"}, {"value": "bad"})
    queue.accept(*queue.lease(1, 5000))
    _fail(node, queue, "bad")
    queue.send({"id": "lost", "value": "lost"})

    assert "no such job" in refusal("retry", "0:99", "--running")
    assert "has finished" in refusal("retry", "0:0", "--running")
    assert "redrive it" in refusal("retry", "0:1")

    node.run("topic", "trim", "mail", "--to=end", "--yes")
    assert "has already ended" in refusal("cancel", "--id=done")
    repeat = node.run("queue", "send", "mail", "--id=lost", "lost").stderr
    assert "add --replace" in repeat and "redrive" not in repeat
