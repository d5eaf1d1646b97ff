"""A queue frees the disk space of its finished jobs: always if CreateQueue made it, and otherwise on a full disk."""

import os
import urllib.error

import pytest
from botocore.exceptions import ClientError

from stage import run
from system.queues.stored import first_offset, wait_for_start
from until import until

from .clients import client, counts
from .steps import WITHIN, bodies, create, delete, fail, receive, send

DISK_MIB = 200
FULL = "the disk is full"


def test_deleted_and_purged_messages_leave_the_log_but_not_the_deduplication(node, sqs):
    mail = create(sqs, "mail")
    purged = create(sqs, "purged")
    orders = create(sqs, "orders.fifo")

    send(sqs, mail, "deleted")
    [deleted] = receive(sqs, mail)
    delete(sqs, mail, deleted)
    send(sqs, mail, "waiting")
    sqs.send_message(QueueUrl=purged, MessageBody="delayed", DelaySeconds=900)
    sqs.purge_queue(QueueUrl=purged)
    ids = send(sqs, orders, "order")
    delete(sqs, orders, *receive(sqs, orders))

    for queue in ("mail", "purged", "orders.fifo"):
        wait_for_start(node, queue, 1)
    delete(sqs, mail, deleted)
    assert bodies(receive(sqs, mail)) == ["waiting"]
    assert send(sqs, orders, "order") == ids
    assert counts(sqs, orders) == (0, 0, 0)


def test_the_retention_period_is_the_expiry_of_any_queue(node, sqs):
    def limits(name):
        url = sqs.get_queue_url(QueueName=name)["QueueUrl"]
        period = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["MessageRetentionPeriod"])["Attributes"]
        queue = node.json("queue", "describe", name)
        return queue["retention_ms"], queue["expire_after_ms"], int(period["MessageRetentionPeriod"])

    def set_period(name, seconds):
        url = sqs.get_queue_url(QueueName=name)["QueueUrl"]
        sqs.set_queue_attributes(QueueUrl=url, Attributes={"MessageRetentionPeriod": str(seconds)})

    create(sqs, "mail", MessageRetentionPeriod="600")
    assert limits("mail") == (0, 600_000, 600)
    node.run("queue", "create", "mail", "--expire-after=20m")
    assert limits("mail") == (0, 1_200_000, 1_200)
    node.run("queue", "create", "mail", "--retention=5s")
    assert limits("mail") == (5_000, 1_200_000, 1_200)
    set_period("mail", 60)
    assert limits("mail") == (5_000, 60_000, 60)

    node.run("queue", "create", "images", "--retention=1h")
    assert limits("images") == (3_600_000, None, 1_209_600)
    set_period("images", 60)
    assert limits("images") == (3_600_000, 60_000, 60)


@pytest.fixture
def small_disk(stage):
    disk = stage.dir / "disk"
    disk.mkdir()
    run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "tmpfs", disk], check=True)
    try:
        yield disk
    finally:
        run(["umount", "--lazy", disk], check=True)


@pytest.mark.long
@pytest.mark.needs("root")
def test_a_full_disk_ends_the_retention_of_finished_jobs_only(small_disk, start_node):
    node = start_node(data=small_disk / "data")
    node.run("topic", "create", "plain", "-p1")
    node.run("produce", "plain", "record")
    for queue in ("mail", "audited", "failing"):
        node.run("queue", "create", queue, "--attempts=1")
        node.run("queue", "send", queue, "job")
        node.run("queue", "work", queue, "--count=1", "--", "false" if queue == "failing" else "true")
    node.run("queue", "send", "failing", "waiting")
    node.run("group", "reset-offsets", "audit", "--topic=audited", "--to=0", "--execute")

    def send_job():
        node.post("/topics/mail/messages", os.urandom(512 << 10))
        return True

    with pytest.raises(urllib.error.HTTPError, match="503"):
        for _ in range(4 * DISK_MIB):
            send_job()
    wait_for_start(node, "mail", 1)
    wait_for_start(node, "failing", 1)

    node.run("queue", "purge", "mail", "--yes")
    until("the purge frees the disk", send_job, WITHIN, ignoring=urllib.error.HTTPError)
    assert first_offset(node, "mail") > 1
    assert [first_offset(node, topic) for topic in ("plain", "audited", "failing.dead", "failing")] == [0, 0, 0, 1]


@pytest.mark.long
@pytest.mark.needs("root")
def test_a_full_disk_says_so_and_finished_messages_free_it(small_disk, start_node):
    node = start_node(data=small_disk / "data")
    sqs = client(node)
    letters = create(sqs, "failed")
    mail = create(sqs, "mail", "failed")
    body = os.urandom(256 << 10).hex()

    def fill():
        for sent in range(4 * DISK_MIB):
            try:
                send(sqs, mail, body)
            except ClientError as error:
                assert FULL in str(error)
                return sent
        pytest.fail("the disk has taken twice its size")

    sent = fill()
    with pytest.raises(urllib.error.HTTPError) as refusal:
        node.post("/topics/mail/messages", b"job")
    assert (refusal.value.code, FULL in refusal.value.read().decode()) == (503, True)
    command = node.run("queue", "send", "mail", "job", check=False)
    assert FULL in command.stderr and "may or may not" not in command.stderr, command

    # The first message pins all others until its dead letter is written.
    fail(sqs, mail)
    until("the dead letter is written", lambda: counts(sqs, letters) == (1, 0, 0), WITHIN)
    for _ in range(sent - 1):
        delete(sqs, mail, *receive(sqs, mail))
    wait_for_start(node, "mail", sent)

    assert fill() > sent // 2
    sqs.purge_queue(QueueUrl=mail)
    until("the purge frees the disk", lambda: send(sqs, mail, body), WITHIN, ignoring=ClientError)
    assert first_offset(node, "mail") > sent
