"""An operator can find out why a job waits: for another job of its key, for a limit, or for a transaction."""

import pytest
from confluent_kafka import Producer

from system.harness.node import Node
from until import until

from .http_queue import WITHIN, HttpQueue

DAY_MS = 86_400_000
CREATE = ("queue", "create", "mail", "--attempts=1", "--max-fetch=0", "--lock=5m")


def _rows(node: Node, *words: str) -> list[list[str]]:
    return [line.split() for line in node.run("queue", *words).stdout.splitlines()]


def _ids(node: Node, *flags: str) -> list[str]:
    return [job["id"] for job in node.json("queue", "jobs", "mail", *flags)["jobs"]]


def test_each_command_names_the_job_that_blocks_a_key(start_node):
    node = start_node()
    node.run(*CREATE, "--ordered")
    queue = HttpQueue([node], "mail")
    queue.send(*({"key": f"user-{number}", "value": "reminder", "delay_ms": DAY_MS} for number in range(150)))
    queue.send({"key": "ann", "value": "reminder", "delay_ms": DAY_MS})

    def send(*words: str) -> str:
        return node.run("queue", "send", "mail", *words).stderr

    assert "job 0:151 is blocked by job 0:150, which has the same key and is scheduled" in send("--key=ann", "reset")
    assert "Warning" not in send("--key=ann", "--delay=2d", "later") + send("--key=bob", "order")

    until("the job has an age", lambda: queue.counts()["oldest_blocked_ms"] > 0, WITHIN)
    described = node.run("queue", "describe", "mail").stdout
    assert ["ann", "2", "0:150", "scheduled"] in [line.split()[:4] for line in described.splitlines()]
    assert "The oldest blocked job has been due for" in described
    assert "blocked by 0:150, which is scheduled" in node.run("queue", "show", "mail", "0:151").stdout
    assert queue.call("GET", "/queues/mail/jobs/0:151")[1]["blocked_by"] == "0:150"

    heading, _, reset, _ = _rows(node, "jobs", "mail", "--key=ann")
    assert dict(zip(heading, reset, strict=True)).items() >= {"ID": "0:151", "STATE": "blocked", "KEY": "ann"}.items()
    listed = queue.call("GET", "/topics/mail/jobs?consumer=mail&key_base64=YW5u&state=scheduled")[1]
    assert [job["id"] for job in listed["jobs"]] == ["0:150", "0:152"]
    assert listed["keys"][0]["first"]["id"] == "0:150"

    said = node.run("queue", "retry", "mail", "0:152").stdout
    assert said == "job 0:152 of queue mail is due, but stays blocked by job 0:150, which is scheduled\n"
    (waits,) = queue.call("POST", "/queues/mail/retry?job=0:151")[1]["not_ready"]
    assert waits == {"id": "0:151", "cause": "blocked", "blocked_by": "0:150", "blocker_state": "scheduled"}


def test_a_sender_is_warned_of_a_scheduled_job_behind_a_running_one(start_node):
    node = start_node()
    node.run(*CREATE, "--ordered")
    queue = HttpQueue([node], "mail")
    queue.send({"key": "ann", "value": "order"}, {"key": "ann", "value": "reminder", "delay_ms": DAY_MS})
    queue.take("order")

    assert "job 0:2 is blocked by job 0:1" in node.run("queue", "send", "mail", "--key=ann", "reset").stderr


@pytest.mark.parametrize(("backoff", "warns"), [("10m", True), ("30s", False)])
def test_a_sender_is_warned_of_a_long_backoff(start_node, backoff, warns):
    node = start_node()
    node.run("queue", "create", "mail", "--ordered", f"--backoff={backoff}")
    queue = HttpQueue([node], "mail")
    queue.send({"key": "ann", "value": "pay"})
    queue.ack("release", *queue.take("pay"))

    sent = node.run("queue", "send", "mail", "--key=ann", "ship")
    assert ("blocked by job 0:0, which has the same key and is waiting for a retry" in sent.stderr) == warns


@pytest.mark.parametrize("order", ["--ordered", "--ordered=false"])
def test_the_jobs_of_a_key_are_listed_and_cancelled(start_node, order):
    node = start_node()
    node.run(*CREATE, order)
    queue = HttpQueue([node], "mail")
    queue.send_keyed("c1")
    (c1,) = queue.take("c1")
    queue.send(*({"key": key, "value": key, "delay_ms": DAY_MS} for key in ["a", "ab"] * 40 + ["c"]))
    of_a = [f"0:{offset}" for offset in range(1, 81, 2)]

    assert ("KEY" in _rows(node, "jobs", "mail")[0]) == (order == "--ordered")
    assert _ids(node, "--key=a") == of_a
    assert node.json("queue", "cancel", "mail", "--key=a")["jobs"] == of_a
    assert not node.json("queue", "cancel", "mail", "--key=a")["cancelled"]

    status, answer = queue.call("POST", "/topics/mail/cancel?consumer=mail&key=ab")
    assert (status, len(answer["jobs"]), answer["more"]) == (200, 40, False)
    assert queue.call("POST", "/topics/mail/cancel?consumer=mail&key=c&job=0:81")[0] == 400

    partly = node.run("queue", "cancel", "mail", "--key=c", check=False)
    assert partly.returncode == 1 and "cancelled job 0:81" in partly.stdout and "running" in partly.stderr
    assert _ids(node) == ["0:0"]

    assert queue.ack("reject", c1) == ["done"]
    until("the dead letter is listed", lambda: _ids(node, "--state=failed", "--key=c") == ["0:0"], WITHIN)
    assert _ids(node, "--state=failed", "--key=a") == []


def test_no_job_of_a_key_runs_while_the_key_is_being_cancelled(start_node):
    node = start_node()
    node.run(*CREATE, "--ordered")
    queue = HttpQueue([node], "mail")
    for key, jobs in (("a", 100), ("b", 2)):
        queue.send({"key": key, "value": "first", "delay_ms": DAY_MS}, *[{"key": key, "value": "next"}] * jobs)
    worker = node.spawn("worker", "queue", "work", "mail", "--count=1", "--", "cat")
    until("the worker waits", lambda: node.json("queue", "describe", "mail")["workers"] == 1, WITHIN)

    assert len(node.json("queue", "cancel", "mail", "--key=a")["jobs"]) == 101
    node.run("queue", "cancel", "mail", "0:101", "0:102", "0:103")

    queue.send({"value": "marker"})
    assert worker.child.wait(WITHIN) == 0
    assert "marker" in worker.log_since()


def test_a_retry_says_that_a_job_is_held_back(start_node):
    node = start_node()
    node.run("queue", "create", "mail", "--backoff=1d", "--max-backoff=1d")
    node.run("group", "alter", "mail", "--config", "share.partition.max.backoff.records=1")
    queue = HttpQueue([node], "mail")
    queue.send({"value": "failing"})
    assert queue.ack("release", *queue.take("failing")) == ["done"]
    queue.send({"value": "next"})
    queue.wait_counts(held_back=1, at_backoff_limit=True)

    assert "stays held back" in node.run("queue", "retry", "mail", "0:1").stdout
    assert "share.partition.max.backoff.records" in node.run("queue", "list").stderr


@pytest.mark.parametrize("order", ["--ordered", "--ordered=false"])
def test_jobs_behind_an_open_transaction_are_counted_listed_and_purged(start_node, order):
    node = start_node()
    node.run(*CREATE, order)
    queue = HttpQueue([node], "mail")
    queue.send({"value": "before"})
    producer = Producer({"bootstrap.servers": node.bootstrap, "transactional.id": "t"})
    producer.init_transactions(WITHIN)
    producer.begin_transaction()
    producer.produce("mail", "open")
    assert producer.flush(WITHIN) == 0
    queue.send_keyed("a1", "b1")

    queue.wait_counts(waiting=1, behind_transaction=3)
    assert "up to 3 jobs behind an open transaction" in node.run("queue", "list").stderr
    assert "the jobs from 0:1 on are behind an open transaction" in node.run("queue", "jobs", "mail").stderr
    jobs = queue.call("GET", "/topics/mail/jobs?consumer=mail")[1]["jobs"]
    assert [job["value"] for job in jobs if job["behind_transaction"]] == ["open", "a1", "b1"]
    assert "waiting, behind an open transaction" in node.run("queue", "show", "mail", "0:2").stdout
    assert "until an open transaction ends" in node.run("queue", "retry", "mail", "0:2").stdout

    assert node.json("queue", "cancel", "mail", "--key=a")["jobs"] == ["0:2"]
    assert node.json("queue", "show", "mail", "0:2")["state"] == "finished"
    assert queue.call("GET", "/queues/mail/jobs/0:4")[0] == 404
    assert node.json("queue", "purge", "mail")["purged"] == 3

    producer.commit_transaction(WITHIN)
    queue.send({"value": "after"})
    queue.take("after")
