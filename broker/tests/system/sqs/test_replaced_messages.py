"""In a FIFO queue, a replacement supersedes a dead letter, and another message with the same id does not."""

import pytest

from system.queues.http_queue import HttpQueue
from until import until

from .steps import WITHIN, create


@pytest.fixture
def queue(node, sqs):
    create(sqs, "dead.fifo")
    create(sqs, "f.fifo", "dead.fifo")
    return HttpQueue([node], "f.fifo")


def _send(node, value, *flags):
    return node.json("queue", "send", "f.fifo", f"--key={value}", "--id=Z", *flags, value)


def _fail(node, queue, value):
    def failed():
        return [job["value"] for job in node.json("queue", "jobs", "f.fifo", "--state=failed")["jobs"]]

    queue.ack("reject", *queue.take(value))
    until("the dead letter is written", lambda: value in failed(), WITHIN)


@pytest.mark.parametrize("steps", ["replace redrive", "redrive replace", "replace fail redrive"])
def test_a_redrive_and_a_replacement_run_one_job(node, queue, steps):
    _send(node, "v1")
    _fail(node, queue, "v1")

    actions = {
        "replace": lambda: _send(node, "v2", "--replace"),
        "fail": lambda: _fail(node, queue, "v2"),
        "redrive": lambda: node.run("queue", "redrive", "f.fifo"),
    }
    for step in steps.split():
        actions[step]()
    queue.take("v2")


def test_messages_that_reuse_an_id_all_return(node, queue):
    def set_window(milliseconds):
        node.run("topic", "alter", "f.fifo", f"--config=job.id.window.ms={milliseconds}")

    def forget_ids():
        until("the id is counted", lambda: node.metric("flotilla_job_ids") == 1, WITHIN, every=0.5)
        set_window(1000)
        until("the ids are forgotten", lambda: node.metric("flotilla_job_ids") == 0, WITHIN, every=0.5)
        set_window(300_000)

    for value in ("v1", "v2"):
        _send(node, value)
        _fail(node, queue, value)
        forget_ids()

    # The copy does not begin a window, which would swallow the next message.
    node.run("queue", "redrive", "f.fifo", "0:0")
    assert not _send(node, "v3")["duplicate"]

    node.run("queue", "redrive", "f.fifo")
    queue.take("v1", "v2", "v3")
