"""`--rate` and `--max-running` limit a queue across all its workers. The core's tests measure the rate."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

from until import until

from .entrances import Http, Kafka, Sqs
from .http_queue import WITHIN, HttpQueue

CREATE = ("queue", "create", "mail", "--lock=5m")
THROTTLED = 'flotilla_share_group_throttled{group="mail",topic="mail"}'


def _send(queue, count):
    queue.send(*({"value": str(number)} for number in range(count)))


def _lease_one(worker):
    (job,) = until("a job arrives", worker.lease, WITHIN)
    return job


def test_the_limit_on_running_jobs_covers_every_entrance_and_outlasts_an_election(start_nodes):
    nodes = start_nodes(3, restore_after=600)
    nodes.run("queue", "create", "mail", "--lock=1m", "--max-running=3")
    queue = HttpQueue(list(nodes.members.values()), "mail")
    _send(queue, 9)

    with ExitStack() as stack:
        http, sqs, kafka = (stack.enter_context(closing(kind(nodes, "mail"))) for kind in (Http, Sqs, Kafka))
        first, _, _ = (_lease_one(worker) for worker in (http, sqs, kafka))
        assert http.lease() == sqs.lease() == []
        queue.wait_counts(running=3, waiting=6, at_running_limit=True, stalled=False, held_back=0)

        leader = nodes.json("topic", "describe", "mail")["partitions"][0]["leader"]
        nodes[leader].process.kill()
        assert http.lease() == []
        queue.wait_counts(running=3, waiting=6)

    # The Kafka client is closed, so only this worker can get the job that follows.
    assert http.acknowledge("accept", first)
    assert _lease_one(http).value == "3"


def test_a_waiting_lease_gets_a_job_when_a_limit_is_raised_or_removed(start_node):
    node = start_node()
    shown = node.run(*CREATE, "--max-fetch=0", "--rate=1/h", "--max-running=2").stdout
    assert "rate          1/h" in shown and "max-running   2" in shown
    queue = HttpQueue([node], "mail")
    _send(queue, 9)
    queue.take("0")

    (listed,) = node.get("/queues")["queues"]
    assert [listed[field] for field in ("at_rate_limit", "at_running_limit", "stalled")] == [True, False, False]
    assert "because of its --rate 1/h" in node.run("queue", "describe", "mail").stderr
    until("the metric shows the limit", lambda: node.metric(THROTTLED) == 1, WITHIN)
    assert not node.status()["problems"]

    with ThreadPoolExecutor(1) as worker:
        waiting = worker.submit(queue.lease, 9, 30_000)
        assert node.json(*CREATE, "--rate=unlimited")["settings"]["max_running"] == 2
        assert [job["value"] for job in waiting.result()] == ["1"]
    assert "because of its --max-running 2" in node.run("queue", "list").stderr

    status, settings = queue.call("POST", "/queues", {"name": "mail", "max_running": "unlimited"})
    assert (status, settings["rate"], settings["max_running"]) == (200, "unlimited", "unlimited")
    queue.take(*"2345678")
    until("the metric shows no limit", lambda: node.metric(THROTTLED) == 0, WITHIN)


def test_partitions_share_the_limits(start_node):
    node = start_node()
    node.run(*CREATE, "--max-fetch=0", "--partitions=3", "--max-running=4")
    queue = HttpQueue([node], "mail")
    queue.send(*({"value": "job", "partition": number % 3} for number in range(9)))
    assert sorted(job["partition"] for job in queue.take(*["job"] * 4)) == [0, 0, 1, 2]

    for words, least in [
        ((*CREATE, "--max-running=2"), 3),
        (("group", "alter", "mail", "--config=share.delivery.rate.limit=2/s"), 3),
        (("topic", "alter", "mail", "--partitions=5"), 5),
    ]:
        refused = node.run(*words, check=False)
        assert refused.returncode == 1 and f"use at least {least} jobs" in refused.stderr, refused.stderr


def test_a_bad_limit_names_its_cause_and_creates_nothing(start_node):
    node = start_node("--max-feature-level", 14)
    for flags, cause in [
        (["--rate=10"], "as in 10/s"),
        (["--rate=0/s"], "1 to 1000000 jobs"),
        (["--max-running=0"], "1 to 50000"),
        (["--rate=2/s", "--partitions=3"], "invalid --rate: use at least 3 jobs"),
        (["--rate=10/s"], "feature level 15"),
        (["--max-running=5"], "feature level 15"),
    ]:
        refused = node.run(*CREATE, *flags, check=False)
        assert refused.returncode != 0 and cause in refused.stderr, refused.stderr

    for field, value in [("rate", "fast"), ("max_running", -1)]:
        status, answer = HttpQueue([node], "mail").call("POST", "/queues", {"name": "mail", field: value})
        assert status == 400 and f"invalid {field}: use 1 to" in answer["error"], answer

    assert "mail" not in node.run("topic", "list").stdout
    node.run(*CREATE, "--rate=unlimited", "--max-running=unlimited")
