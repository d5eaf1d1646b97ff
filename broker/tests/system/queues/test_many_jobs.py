"""Changes of many jobs share requests and commits, and no command reads the dead letters of other jobs."""

import http.client
import json
from collections.abc import Iterator
from contextlib import closing, contextmanager

from system.harness.node import Node
from system.queues.http_queue import WITHIN
from system.queues.many_jobs import create, fail, ids, reminders

JOBS = 1_000
COMMITS = "flotilla_commit_seconds_count"
FETCHES = 'flotilla_kafka_requests_total{api="Fetch"}'
CHANGES = 'flotilla_kafka_requests_total{api="ShareAcknowledge"}'
OFFSET_COMMITS = 'flotilla_kafka_requests_total{api="OffsetCommit"}'


@contextmanager
def growth(node: Node, series: str, most: int) -> Iterator[None]:
    def value() -> float:
        try:
            return node.metric(series)
        except StopIteration:
            return 0

    before = value()
    yield
    assert value() - before <= most, series


def test_a_cancellation_and_a_retry_send_one_request_with_a_result_for_each_job(start_node):
    node = start_node()
    orders = create(node, "orders", "--ordered")
    orders.send(*({"key": "ann" if number % 2 else "bob", "value": "job"} for number in range(JOBS)))
    assert len(orders.lease(2, 5_000)) == 2

    with growth(node, CHANGES, 1):
        assert node.json("queue", "cancel", "orders", "--key=ann", "--running")["jobs"] == ids(range(1, JOBS, 2))
    status, answer = orders.call("POST", "/topics/orders/cancel?consumer=orders&job=0:0,0:1,0:2,0:5000")
    assert status == 409
    for part in ("0:0: a worker is running", "0:1: the job is already", "0:5000: the partition has no", "led: 0:2"):
        assert part in answer["error"]

    mail = create(node, "mail")
    mail.send(*reminders(JOBS, delay_ms=3_600_000))
    with growth(node, CHANGES, 1), growth(node, FETCHES, 10):
        assert node.json("queue", "retry", "mail", *ids(range(0, JOBS, 2)))["retried"] == JOBS // 2
    assert sorted(job["offset"] for job in mail.lease(JOBS, 5_000)) == list(range(0, JOBS, 2))


def test_commands_read_only_the_dead_letters_of_their_jobs(start_node):
    node = start_node()
    mail = create(node, "mail")
    for _ in range(5):
        fail(mail, JOBS)
    node.restart()

    with growth(node, FETCHES, 0):
        assert node.json("queue", "list")["queues"][0]["failed"] == 5 * JOBS
        assert node.json("queue", "describe", "mail")["failed"] == 5 * JOBS
        assert f"{5 * JOBS} dead letters of mail" in node.run("group", "describe", "mail").stdout.replace(",", "")

    # A command fetches the job's dead letter and its record.
    for words in (("show", "0:4000"), ("discard", "0:4001"), ("redrive", "0:4002")):
        with growth(node, FETCHES, 3):
            node.run("queue", words[0], "mail", words[1])
    mail.take("2")

    # The first commit checks the right to commit.
    with growth(node, OFFSET_COMMITS, 3):
        node.run("queue", "redrive", "mail", *ids(range(0, 4_000, 41)))
        node.run("queue", "discard", "mail", *ids(range(1, 4_000, 41)))
    mail.take(*(str(offset % JOBS) for offset in range(0, 4_000, 41)))
    assert node.json("queue", "describe", "mail")["failed"] == 5 * JOBS - 2 - 2 * 98


def test_a_dead_letter_queue_is_emptied_in_batches_and_keeps_the_letters_of_other_queues(start_node):
    node = start_node()
    letters = create(node, "failed")
    node.run("topic", "alter", "failed", "-c", "errors.deadletterqueue.group.enable=true")
    mail, images = create(node, "mail"), create(node, "images")
    for queue in (mail, images):
        node.run("group", "alter", queue.name, "-c", "errors.deadletterqueue.topic.name=failed")
        fail(queue, JOBS)

    with growth(node, CHANGES, 1), growth(node, FETCHES, 0):
        assert node.json("queue", "discard", "images", "--all", "--yes")["discarded"] == JOBS
    letters.wait_counts(waiting=JOBS)

    with growth(node, CHANGES, 10):
        node.run("queue", "redrive", "mail")
    mail.wait_counts(waiting=JOBS)
    letters.wait_counts(waiting=0)


def test_the_replacements_of_a_batch_share_commits_and_stop_at_a_running_job(start_node):
    node = start_node()
    mail = create(node, "mail")
    mail.send(*reminders(JOBS - 1, delay_ms=3_600_000))
    mail.wait_counts(delayed=JOBS - 1)

    with growth(node, COMMITS, 20):
        results = mail.send(*reminders(JOBS, delay_ms=7_200_000, replace=True))
    assert [result.get("replaced") for result in results] == [*ids(range(JOBS - 1)), None]
    identities = [node.json("queue", "show", "mail", f"0:{result['offset']}")["identity"] for result in results[-2:]]
    assert identities[0] == f"job-{JOBS - 2}" and identities[1].startswith(f"job-{JOBS - 1}#")
    mail.wait_counts(delayed=JOBS)

    node.run("queue", "retry", "mail", f"0:{results[5]['offset']}")
    mail.take("job")
    with closing(http.client.HTTPConnection(node.address("http"), timeout=WITHIN)) as connection:
        connection.request("POST", "/topics/mail/batch", json.dumps({"messages": reminders(8, replace=True)}))
        results = json.loads(connection.getresponse().read())["results"]
    assert [result["result"] for result in results] == ["done"] * 5 + ["refused"] * 3
    assert "a worker is running" in results[5]["error"]


def test_a_cluster_at_level_14_replaces_the_jobs_of_a_batch_one_by_one(start_node):
    mail = create(start_node("--max-feature-level", 14), "mail")
    mail.send(*reminders(5))
    assert [result["replaced"] for result in mail.send(*reminders(5, replace=True))] == ids(range(5))
    mail.wait_counts(waiting=5)
