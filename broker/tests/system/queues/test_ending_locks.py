"""An operator sees when the lock of a running job ends, and ends the lock earlier."""

import time

import pytest

from .http_queue import HttpQueue

HOUR_MS = 3_600_000


@pytest.fixture
def node(start_node):
    node = start_node()
    node.run("queue", "create", "mail", "--ordered", "--lock=1h", "--attempts=1", "--max-fetch=0")
    return node


def test_every_interface_shows_when_a_lock_ends(node):
    queue = HttpQueue([node], "mail")
    queue.send_keyed("a1", "a2")
    before_ms = time.time() * 1000
    queue.take("a1")

    listed = node.json("queue", "jobs", "mail")
    shown = [
        listed["jobs"][0],
        listed["keys"][0]["first"],
        node.json("queue", "show", "mail", "0:0"),
        queue.call("GET", "/topics/mail/jobs?consumer=mail")[1]["jobs"][0],
        queue.call("GET", "/queues/mail/jobs/0:0")[1],
    ]
    assert all(before_ms - 2 <= job["locked_until_ms"] - HOUR_MS <= time.time() * 1000 for job in shown), shown
    assert listed["jobs"][1]["locked_until_ms"] is None

    assert "LOCK ENDS" in node.run("queue", "jobs", "mail").stdout
    assert "\nlock ends  20" in node.run("queue", "show", "mail", "0:0").stdout


@pytest.mark.parametrize("entrance", ["command", "http"])
def test_retry_cancel_and_purge_end_locks_and_keep_the_order_of_a_key(node, entrance):
    queue = HttpQueue([node], "mail")

    def change(words, path):
        if entrance == "command":
            return node.json("queue", words[0], "mail", *words[1:], "--running")
        status, answer = queue.call("POST", f"{path}running=true")
        assert status == 200, answer
        return answer

    queue.send_keyed("a1", "a2", "a3", "b1", "b2")
    a1, _ = queue.take("a1", "b1")
    for verb in ("retry", "cancel"):
        refused = node.run("queue", verb, "mail", "0:0", check=False)
        assert refused.returncode == 1 and "add --running" in refused.stderr

    assert change(["retry", "0:0"], "/queues/mail/retry?job=0:0&")["retried"] == 1
    assert queue.ack("accept", a1) == ["lost"]
    assert queue.take("a1")[0]["deliveries"] == 2

    assert change(["retry"], "/queues/mail/retry?")["retried"] == 2
    queue.take("a1", "b1")

    assert change(["cancel", "0:0"], "/topics/mail/cancel?consumer=mail&job=0:0&")["jobs"] == ["0:0"]
    queue.take("a2")

    assert change(["cancel", "--key=a"], "/topics/mail/cancel?consumer=mail&key=a&")["jobs"] == ["0:1", "0:2"]
    queue.take()

    assert change(["purge", "--yes"], "/queues/mail/purge?")["purged"] == 2
    assert node.json("queue", "jobs", "mail")["jobs"] == []
