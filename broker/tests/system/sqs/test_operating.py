"""The commands, the status and the metrics, for queues that SQS has created."""

import json
from contextlib import closing

import pytest
from confluent_kafka import ShareConsumer

from until import until

from .clients import counts, refused
from .steps import WITHIN, arn, create, delete, fail, receive, send


def _check_commands(node, sqs, name):
    url = create(sqs, name, VisibilityTimeout="1800")
    sqs.tag_queue(QueueUrl=url, Tags={"team": "mail"})
    send(sqs, url, "a", "b", "c", "d")
    receive(sqs, url)

    (listed,) = node.json("queue", "list")["queues"]
    assert [listed[field] for field in ("name", "waiting", "running", "failed")] == [name, 3, 1, 0]
    (shown,) = node.get("/queues")["queues"]
    assert [shown[field] for field in ("name", "waiting", "running", "failed")] == [name, 3, 1, 0]

    described = node.run("queue", "describe", name)
    assert "unlimited" in described.stdout and "rejected jobs are dropped" in described.stdout
    assert not described.stderr

    assert [job["state"] for job in node.json("queue", "jobs", name)["jobs"]] == ["running"] + ["waiting"] * 3
    assert node.json("queue", "jobs", name, "--state", "failed")["jobs"] == []
    assert node.json("queue", "discard", name, "--all", "--yes")["discarded"] == 0
    assert node.run("queue", "work", name, "--count", 1, "--", "cat").stdout.strip() == "b"
    assert node.json("queue", "show", name, "0:1")["state"] == "finished"

    node.run("queue", "cancel", name, "0:2")
    assert node.json("queue", "purge", name, "--yes")["purged"] == 1
    node.run("queue", "send", name, "--key", "ann", "e")
    assert receive(sqs, url)[0]["Body"] == "e"

    assert "0 failed jobs." in node.run("queue", "delete", name, "--yes").stderr
    with refused("AWS.SimpleQueueService.NonExistentQueue"):
        sqs.get_queue_url(QueueName=name)


def test_the_queue_commands(node, sqs):
    for name in ("mail", "mail.fifo"):
        _check_commands(node, sqs, name)

    letters = create(sqs, "failed")
    mail = create(sqs, "mail", "failed")
    send(sqs, mail, "a")
    fail(sqs, mail)
    until("the dead letter arrives", lambda: counts(sqs, letters) == (1, 0, 0), WITHIN)

    deleted = node.run("queue", "delete", "mail", "--yes").stderr
    assert "0 failed jobs, but not the dead letters in topic failed" in deleted
    assert sqs.list_queues()["QueueUrls"] == [letters]
    assert counts(sqs, letters) == (1, 0, 0)


def test_queue_create_changes_only_what_was_specified(node, sqs):
    def attributes(url):
        return sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]

    for name, order, other in (("mail", "false", "true"), ("mail.fifo", "true", "false")):
        url = create(sqs, name)
        before = attributes(url)
        refusal = node.run("queue", "create", name, f"--ordered={other}", "--lock=2m", check=False)
        assert refusal.returncode == 1 and "whose order cannot be changed" in refusal.stderr
        assert attributes(url) == before

        settings = node.json("queue", "create", name, f"--ordered={order}", "--lock=1m")["settings"]
        assert settings["dead_letter_topic"] is None
        assert attributes(url) == before | {"VisibilityTimeout": "60"}
    assert ".dead" not in node.run("topic", "list").stdout

    # Without a dead-letter topic, a limit on attempts would drop messages.
    assert node.json("queue", "create", "mail", "--attempts=3")["settings"]["dead_letter_topic"] == "mail.dead"

    # Rejected jobs still go to the dead-letter queue, so all three actions report the policy.
    letters = create(sqs, "failed")
    sms = create(sqs, "sms", "failed")
    node.run("queue", "create", "sms", "--attempts=unlimited")
    policy = json.loads(attributes(sms)["RedrivePolicy"])
    assert policy == {"deadLetterTargetArn": arn("failed"), "maxReceiveCount": 65_535}
    assert sqs.list_dead_letter_source_queues(QueueUrl=letters)["queueUrls"] == [sms]

    sqs.set_queue_attributes(QueueUrl=sms, Attributes={"RedrivePolicy": ""})
    assert "RedrivePolicy" not in attributes(sms)
    assert sqs.list_dead_letter_source_queues(QueueUrl=letters)["queueUrls"] == []
    sqs.delete_queue(QueueUrl=letters)


def test_a_retry_is_no_expired_lock(node, sqs):
    url = create(sqs, "mail")
    send(sqs, url, "a")
    fail(sqs, url)
    receive(sqs, url, seconds=1)
    receive(sqs, url)

    assert node.metric("flotilla_share_expired_locks_total") == 0


@pytest.mark.parametrize("name", ["tasks", pytest.param("tasks.fifo", marks=pytest.mark.long)])
def test_a_full_lock_table_is_a_stall(node, sqs, name):
    url = create(sqs, name, VisibilityTimeout="1")
    node.run("group", "alter", name, "--config", "share.partition.max.record.locks=100")
    send(sqs, url, *(f"countdown-{number}" for number in range(100)), "immediate")
    countdowns = receive(sqs, url, 100)
    assert "Messages" not in sqs.receive_message(QueueUrl=url)

    node.wait_problem("holds back 1 job", f"'{name}'", "raise the group's share.partition.max.record.locks")
    assert node.metric(f'flotilla_share_group_at_lock_limit{{group="{name}",topic="{name}"}}') == 1
    assert node.metric("flotilla_share_held_back_records") == 1
    assert "is stalled: its limit on locks" in node.run("queue", "list").stderr

    delete(sqs, url, countdowns[0])
    assert receive(sqs, url)[0]["Body"] == "immediate"
    assert "Messages" not in sqs.receive_message(QueueUrl=url)
    until("the stall has ended", lambda: not node.status()["problems"], WITHIN)


@pytest.mark.long
def test_kafka_consumers_that_fill_the_lock_table_and_make_progress_are_no_stall(node, sqs):
    create(sqs, "tasks", VisibilityTimeout="2")
    node.run("group", "alter", "tasks", "--config", "share.partition.max.record.locks=100")
    node.run("queue", "send", "tasks", *range(3_000))

    # Each poll acknowledges the consumer's last batch, and the other consumer waits for a free lock meanwhile.
    settings = {"bootstrap.servers": node.bootstrap, "group.id": "tasks"}
    with closing(ShareConsumer(settings)) as one, closing(ShareConsumer(settings)) as other:
        for consumer in (one, other):
            consumer.subscribe(["tasks"])

        def has_finished():
            for consumer in (one, other):
                consumer.poll(0.5)
                assert not node.status()["problems"]
            return counts(sqs, sqs.get_queue_url(QueueName="tasks")["QueueUrl"]) == (0, 0, 0)

        until("the consumers have finished all jobs", has_finished, 2 * WITHIN, every=0.5)
