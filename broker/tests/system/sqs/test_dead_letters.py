"""What a dead-letter queue delivers, and what its sources count as failed."""

import pytest

from until import until

from .clients import client, counts
from .steps import WITHIN, arn, bodies, create, delete, fail, receive, release, send

LARGEST = 1_048_576
FIRST_RECEIVE = "ApproximateFirstReceiveTimestamp"
COLOUR = {"colour": {"DataType": "String", "StringValue": "red"}, "size": {"DataType": "Number", "StringValue": "7"}}


def _wait_failed(node, name, values):
    """The list, the count and the metric of the alert FlotillaJobsFailed must agree."""
    series = f'flotilla_share_group_awaiting_redrive_records{{group="{name}",topic="{name}"}}'

    def agree():
        listed = sorted(job["value"] for job in node.json("queue", "jobs", name, "--state", "failed")["jobs"])
        over_http = node.get(f"/topics/{name}/dead-letters?consumer={name}")["dead_letters"]
        numbers = {len(over_http), node.json("queue", "describe", name)["failed"], node.metric(series)}
        return listed == values and numbers == {len(values)}

    until(f"the failed jobs of {name} are {values}", agree, WITHIN, every=0.2, ignoring=StopIteration)


def test_a_dead_letter_keeps_its_message(node, sqs):
    last = create(sqs, "last")
    middle = create(sqs, "middle", "last", DelaySeconds="900")
    first = create(sqs, "first", "middle", attempts=2)

    attribute_bytes = sum(len(name + "".join(parts.values())) for name, parts in COLOUR.items())
    body = "x" * (LARGEST - attribute_bytes)
    sqs.send_message(QueueUrl=first, MessageBody=body, MessageAttributes=COLOUR)
    (sent,) = fail(sqs, first)
    fail(sqs, first)

    def check(message, receives, source):
        assert message["Body"] == body
        assert (message["MessageId"], message["MessageAttributes"]) == (sent["MessageId"], COLOUR)

        attributes = message["Attributes"]
        assert attributes["SentTimestamp"] == sent["Attributes"]["SentTimestamp"]
        # A redriven message starts again.
        assert (attributes[FIRST_RECEIVE] == sent["Attributes"][FIRST_RECEIVE]) == (source is not None)
        assert (attributes["ApproximateReceiveCount"], attributes.get("DeadLetterQueueSourceArn")) == (receives, source)

    check(*fail(sqs, middle), "3", arn("first"))
    check(*fail(sqs, last), "4", arn("middle"))

    until("the message is visible", lambda: counts(sqs, last) == (1, 0, 0), WITHIN)
    for name in ("middle", "first"):
        assert node.json("queue", "redrive", name)["topics"][0]["redriven"] == 1
    check(*receive(sqs, first), "1", None)
    assert [counts(sqs, url) for url in (middle, last)] == [(0, 0, 0)] * 2


def test_a_fifo_dead_letter_queue_keeps_groups_and_repeated_ids(node, sqs):
    letters = create(sqs, "failed.fifo")
    sources = [create(sqs, name, "failed.fifo") for name in ("mail.fifo", "sms.fifo")]

    # All three queues know the same deduplication id.
    ids = [send(sqs, url, "ann")[0] for url in (letters, *sources)]
    for waiting, url in enumerate(sources, 2):
        fail(sqs, url)
        until("the dead letter arrives", lambda waiting=waiting: counts(sqs, letters)[0] == waiting, WITHIN)

    for wanted in ids[:2]:
        (message,) = receive(sqs, letters)
        assert (message["MessageId"], message["Attributes"]["MessageGroupId"]) == (wanted, "ann")
        assert "Messages" not in sqs.receive_message(QueueUrl=letters)
        delete(sqs, letters, message)

    _wait_failed(node, "mail.fifo", [])
    _wait_failed(node, "sms.fifo", ["ann"])
    node.run("queue", "redrive", "sms.fifo")

    (message,) = receive(sqs, sources[1])
    assert (message["MessageId"], message["Attributes"]["MessageGroupId"]) == (ids[2], "ann")
    assert counts(sqs, letters) == (0, 0, 0)


def test_a_fifo_dead_letter_can_be_sent_back_with_its_own_ids(sqs):
    letters = create(sqs, "failed.fifo")
    per_group = {"DeduplicationScope": "messageGroup", "FifoThroughputLimit": "perMessageGroupId"}

    for number, attributes in enumerate([{}, per_group, {"ContentBasedDeduplication": "true"}]):
        url = create(sqs, f"orders-{number}.fifo", "failed.fifo", **attributes)
        own_id = {} if "ContentBasedDeduplication" in attributes else {"MessageDeduplicationId": "order-1"}
        sqs.send_message(QueueUrl=url, MessageBody="pay", MessageGroupId="ann", **own_id)

        # The copy fails too, and returns a second time.
        for _ in range(2):
            fail(sqs, url)
            (letter,) = receive(sqs, letters)
            ids = {name: letter["Attributes"][name] for name in ("MessageGroupId", "MessageDeduplicationId")}
            assert ids == {"MessageGroupId": "ann", "MessageDeduplicationId": letter["MessageId"]}
            sqs.send_message(QueueUrl=url, MessageBody=letter["Body"], **ids)
            delete(sqs, letters, letter)

        assert bodies(receive(sqs, url)) == ["pay"]


def test_only_unfinished_dead_letters_are_failed_jobs(node, sqs):
    letters = create(sqs, "failed")
    mail = create(sqs, "mail", "failed")
    sms = create(sqs, "sms", "failed")

    send(sqs, mail, "a", "b", "c", "d", "e")
    fail(sqs, mail, 5)
    _wait_failed(node, "mail", ["a", "b", "c", "d", "e"])
    send(sqs, sms, "x", "y")
    fail(sqs, sms, 2)
    _wait_failed(node, "sms", ["x", "y"])

    deleted, running = receive(sqs, letters, 2)
    delete(sqs, letters, deleted)
    _wait_failed(node, "mail", ["b", "c", "d", "e"])
    assert "no failed job 0:0" in node.run("queue", "redrive", "mail", "0:0", check=False).stderr
    assert "a worker of the dead-letter queue" in node.run("queue", "redrive", "mail", "0:1", check=False).stderr

    node.run("queue", "discard", "mail", "0:2", "--yes")
    node.run("queue", "redrive", "mail", "0:3")
    (redrive,) = node.json("queue", "redrive", "mail")["topics"]
    assert (redrive["redriven"], redrive["running"], redrive["remaining"]) == (1, 1, 0)
    assert bodies(receive(sqs, mail, 2)) == ["d", "e"]
    assert counts(sqs, letters) == (2, 1, 0)

    release(sqs, letters, [running])
    until("the letter is visible", lambda: counts(sqs, letters) == (3, 0, 0), WITHIN)
    node.post("/topics/mail/redrive?consumer=mail", b"")
    assert bodies(receive(sqs, mail)) == ["b"]
    _wait_failed(node, "mail", [])

    assert node.json("queue", "discard", "sms", "--all", "--yes")["discarded"] == 2
    assert [counts(sqs, url) for url in (letters, mail, sms)] == [(0, 0, 0), (0, 3, 0), (0, 0, 0)]

    send(sqs, sms, "z")
    fail(sqs, sms)
    _wait_failed(node, "sms", ["z"])
    sqs.purge_queue(QueueUrl=letters)
    _wait_failed(node, "sms", [])


def test_the_name_of_a_dead_letter_queue_redrives_all_its_sources(node, sqs):
    letters = create(sqs, "failed")
    sources = [create(sqs, name, "failed") for name in ("mail", "sms")]
    send(sqs, letters, "direct")
    for url in sources:
        send(sqs, url, "a")

    def fail_all():
        for url in sources:
            fail(sqs, url)
        until("the dead letters arrive", lambda: counts(sqs, letters) == (3, 0, 0), WITHIN)

    fail_all()
    assert "redrive mail ID" in node.run("queue", "redrive", "failed", "0:0", check=False).stderr
    listed = node.json("queue", "redrive", "failed", "--dry-run")["topics"]
    assert [len(it["dead-letters"]) for it in listed] == [1, 1]
    redriven = {it["topic"]: it["redriven"] for it in node.json("queue", "redrive", "failed")["topics"]}
    assert redriven == {"mail": 1, "sms": 1}

    # The message that no source has sent stays first in the queue, and must not use up the limit of each request.
    fail_all()
    for waiting in (2, 1):
        node.post("/topics/failed/redrive?consumer=failed&max=1", b"")
        assert counts(sqs, letters) == (waiting, 0, 0)
    assert [counts(sqs, url) for url in sources] == [(1, 0, 0)] * 2
    assert "queue failed still has 1 job" in node.run("queue", "redrive", "failed").stderr


def test_failing_messages_stay_in_their_queue_while_its_dead_letter_queue_is_deleted(node, sqs):
    for remove in (
        lambda url: sqs.delete_queue(QueueUrl=url),
        lambda _: node.run("queue", "delete", "failed", "--yes"),
        lambda _: [node.run(part, "delete", "failed", "--yes") for part in ("group", "topic")],
    ):
        letters = create(sqs, "failed")
        mail = create(sqs, "mail", "failed")
        remove(letters)

        send(sqs, mail, "a")
        assert [fail(sqs, mail)[0]["Attributes"]["ApproximateReceiveCount"] for _ in range(3)] == ["1", "2", "3"]
        assert node.json("queue", "describe", "mail")["waiting"] == 1
        assert "the dead-letter topic of queue mail does not exist" in node.run("queue", "list").stderr
        assert "create that queue again" in node.run("queue", "jobs", "mail", "--state", "failed", check=False).stderr

        # The policy applies again to a new queue of that name.
        letters = create(sqs, "failed")
        assert "does not exist" not in node.run("queue", "describe", "mail").stderr
        fail(sqs, mail)
        assert bodies(receive(sqs, letters)) == ["a"]
        sqs.delete_queue(QueueUrl=letters)

    sqs.delete_queue(QueueUrl=mail)
    assert "QueueUrls" not in sqs.list_queues()


def test_a_reader_of_the_topic_name_dead_changes_no_failed_job(node):
    node.run("queue", "create", "jobs")
    node.run("topic", "alter", "jobs.dead", "--config", "share.delivery.delay.ms=0")
    node.run("queue", "create", "jobs.dead")
    node.run("queue", "send", "jobs", "a")
    node.run("queue", "work", "jobs", "--count", 1, "--reject-status", 1, "--", "false")
    node.run("queue", "work", "jobs.dead", "--count", 1, "--", "true")

    _wait_failed(node, "jobs", ["a"])


@pytest.mark.long
def test_a_redrive_finds_scattered_dead_letters_in_a_cluster(nodes):
    sqs = client(nodes[2])
    letters = create(sqs, "failed")
    mail = create(sqs, "mail", "failed")

    # Every second letter is deleted, which leaves more ranges than one response lists.
    nodes.run("queue", "send", "mail", *range(2_400))
    receive(sqs, mail, 2_400, seconds=0)
    until("the dead letters arrive", lambda: counts(sqs, letters) == (2_400, 0, 0), WITHIN)
    for first in range(0, 2_400, 200):
        nodes.run("queue", "cancel", "failed", *(f"0:{offset}" for offset in range(first, first + 200, 2)))
    assert nodes.json("queue", "describe", "mail")["failed"] == 1_200

    assert nodes.json("queue", "redrive", "mail")["topics"][0]["redriven"] == 1_200
    assert [counts(sqs, url) for url in (letters, mail)] == [(0, 0, 0), (1_200, 0, 0)]
