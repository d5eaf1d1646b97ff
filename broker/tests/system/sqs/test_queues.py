"""The actions on queues."""

import json
from concurrent.futures import ThreadPoolExecutor

from .clients import client, counts, refused
from .steps import arn, bodies, create, fail, receive, send

ABSENT = "AWS.SimpleQueueService.NonExistentQueue"
TAKEN = "QueueAlreadyExists"
DEFAULTS = {
    "DelaySeconds": "0",
    "MaximumMessageSize": "1048576",
    "MessageRetentionPeriod": "345600",
    "ReceiveMessageWaitTimeSeconds": "0",
    "SqsManagedSseEnabled": "false",
    "VisibilityTimeout": "30",
}


def _settings(sqs, url):
    """The attributes that a client can write."""
    attributes = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
    is_fact = ("Approximate", "Created", "LastModified", "QueueArn")
    return {name: value for name, value in attributes.items() if not name.startswith(is_fact)}


def _policy(target, count=3):
    return json.dumps({"deadLetterTargetArn": arn(target), "maxReceiveCount": count})


def _names(urls):
    return [url.rsplit("/", 1)[1] for url in urls]


def _topics(node):
    return [topic["name"] for topic in node.get("/topics")["topics"] if not topic["name"].startswith("__")]


def test_attributes_and_tags_read_back_as_written(node, sqs):
    plain = create(sqs, "plain")
    assert plain == f"{node.url()}/000000000000/plain" == sqs.get_queue_url(QueueName="plain")["QueueUrl"]
    assert _settings(sqs, plain) == DEFAULTS
    assert "Attributes" not in sqs.get_queue_attributes(QueueUrl=plain, AttributeNames=["KmsMasterKeyId"])

    create(sqs, "failed.fifo")
    written = {
        "ContentBasedDeduplication": "true",
        "DeduplicationScope": "messageGroup",
        "DelaySeconds": "900",
        "FifoQueue": "true",
        "FifoThroughputLimit": "perMessageGroupId",
        "MaximumMessageSize": "1024",
        "MessageRetentionPeriod": "60",
        "ReceiveMessageWaitTimeSeconds": "20",
        "RedriveAllowPolicy": '{"redrivePermission":"allowAll"}',
        "RedrivePolicy": _policy("failed.fifo", 1000).replace("us-east-1", "eu-west-1"),
        "SqsManagedSseEnabled": "false",
        "VisibilityTimeout": "43200",
    }
    tags = {"team": "a, b=c", "é %41": ""}
    created = sqs.create_queue(QueueName="created.fifo", Attributes=written, tags=tags)["QueueUrl"]
    changed = create(sqs, "changed.fifo")
    sqs.set_queue_attributes(QueueUrl=changed, Attributes=written)
    assert _settings(sqs, created) == _settings(sqs, changed) == written
    assert create(sqs, "created.fifo", **written) == create(sqs, "created.fifo") == created
    with refused(TAKEN):
        create(sqs, "created.fifo", VisibilityTimeout="30")

    removed = {"RedrivePolicy": "", "RedriveAllowPolicy": "", "Policy": "", "VisibilityTimeout": "0"}
    sqs.set_queue_attributes(QueueUrl=changed, Attributes=removed)
    kept = {name: value for name, value in written.items() if name not in removed}
    assert _settings(sqs, changed) == {**kept, "VisibilityTimeout": "0"}
    assert node.json("queue", "describe", "changed.fifo")["attempts"] == "unlimited"

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: sqs.tag_queue(QueueUrl=created, Tags={key: key}), "abcdefgh"))
    sqs.untag_queue(QueueUrl=created, TagKeys=[*"abcdefg", "absent"])
    assert sqs.list_queue_tags(QueueUrl=created)["Tags"] == {**tags, "h": "h"}
    assert "Tags" not in sqs.list_queue_tags(QueueUrl=plain)

    for attributes, code in [
        ({"VisibilityTimeout": "43201"}, "InvalidAttributeValue"),
        ({"SqsManagedSseEnabled": "true"}, "InvalidAttributeValue"),
        ({"Colour": "red"}, "InvalidAttributeName"),
        ({"DeduplicationScope": "queue"}, "InvalidAttributeName"),
        ({"RedrivePolicy": _policy("absent")}, "InvalidParameterValue"),
        ({"RedrivePolicy": _policy("failed.fifo")}, "InvalidParameterValue"),
    ]:
        with refused(code):
            create(sqs, "refused", DelaySeconds="5", **attributes)
        with refused(code):
            sqs.set_queue_attributes(QueueUrl=plain, Attributes={"DelaySeconds": "5", **attributes})
    with refused("InvalidParameterValue"):
        sqs.set_queue_attributes(QueueUrl=plain, Attributes={"RedrivePolicy": _policy("plain")})
    with refused("InvalidAttributeValue"):
        sqs.set_queue_attributes(QueueUrl=changed, Attributes={"FifoQueue": "false"})

    node.run("cluster", "config", "set", "group.share.max.record.lock.duration.ms=60000")
    with refused("InvalidAttributeValue") as caught:
        create(sqs, "refused", VisibilityTimeout="61")
    assert "group.share.max.record.lock.duration.ms" in str(caught.value)
    assert _settings(sqs, plain) == DEFAULTS and "refused" not in _topics(node)


def test_a_queue_adopts_nothing_and_inherits_nothing(node, sqs):
    node.run("topic", "create", "events")
    with refused(TAKEN):
        create(sqs, "events")
    for action in (sqs.delete_queue, sqs.purge_queue, sqs.list_queue_tags):
        with refused(ABSENT):
            action(QueueUrl=f"{node.url()}/000000000000/events")
    with refused(ABSENT):
        send(sqs, f"{node.url()}/000000000000/absent", "a")
    assert _topics(node) == ["events"] and "QueueUrls" not in sqs.list_queues()

    letters = create(sqs, "failed")
    for remove in (
        lambda url: sqs.delete_queue(QueueUrl=url),
        lambda _: [node.run(part, "delete", "mail", "--yes") for part in ("group", "topic")],
    ):
        url = create(sqs, "mail", "failed", VisibilityTimeout="7")
        sqs.tag_queue(QueueUrl=url, Tags={"a": "b"})
        send(sqs, url, "old")
        node.run("queue", "pause", "mail")

        remove(url)
        assert sqs.list_dead_letter_source_queues(QueueUrl=letters)["queueUrls"] == []
        assert _settings(sqs, create(sqs, "mail")) == DEFAULTS and "Tags" not in sqs.list_queue_tags(QueueUrl=url)
        send(sqs, url, "new")
        assert bodies(receive(sqs, url)) == ["new"] and counts(sqs, url) == (0, 1, 0)
        sqs.delete_queue(QueueUrl=url)

    sqs.delete_queue(QueueUrl=letters)
    assert _topics(node) == ["events"]


def test_an_interrupted_creation_or_deletion_can_be_repeated(node, sqs):
    # What a creation leaves behind after its first step.
    first_step = ["share.delivery.delay.ms=0", "sqs.created.timestamp=1", "sqs.visibility.timeout.seconds=9"]
    node.run("topic", "create", "mail", "--partitions=1", *(f"--config={config}" for config in first_step))
    with refused(ABSENT):
        sqs.get_queue_url(QueueName="mail")
    url = create(sqs, "mail", VisibilityTimeout="9")
    send(sqs, url, "a")
    receive(sqs, url)

    # The same for a deletion. Completing this queue would deliver its finished messages again.
    node.run("group", "delete", "mail", "--yes")
    with refused(TAKEN) as caught:
        create(sqs, "mail")
    assert "DeleteQueue" in str(caught.value)
    sqs.delete_queue(QueueUrl=url)
    assert counts(sqs, create(sqs, "mail")) == (0, 0, 0)


def test_lists_have_pages_and_a_purge_takes_every_message(node, sqs):
    letters = create(sqs, "failed")
    names = [f"mail-{number}" for number in range(5)]
    url, *_ = (create(sqs, name, "failed", 9) for name in names)

    paged = {"PaginationConfig": {"PageSize": 2}}
    pages = sqs.get_paginator("list_queues").paginate(QueueNamePrefix="mail-", **paged)
    assert [_names(page["QueueUrls"]) for page in pages] == [names[:2], names[2:4], names[4:]]
    pages = sqs.get_paginator("list_dead_letter_source_queues").paginate(QueueUrl=letters, **paged)
    assert [_names(page["queueUrls"]) for page in pages] == [names[:2], names[2:4], names[4:]]

    send(sqs, url, "running", "waiting")
    sqs.send_message(QueueUrl=url, MessageBody="delayed", DelaySeconds=900)
    receive(sqs, url)
    assert counts(sqs, url) == (1, 1, 1)
    sqs.purge_queue(QueueUrl=url)
    assert counts(sqs, url) == counts(sqs, letters) == (0, 0, 0)

    with ThreadPoolExecutor(5) as pool:
        list(pool.map(lambda name: sqs.delete_queue(QueueUrl=name), names))
    assert sqs.list_queues()["QueueUrls"] == [letters]


def test_a_queue_from_the_command_is_served_with_its_settings(node, sqs):
    node.run("queue", "create", "mail", "--lock=2h", "--attempts=2", "--backoff=0")
    url = create(sqs, "mail", VisibilityTimeout="7200")
    settings = _settings(sqs, url)
    assert json.loads(settings["RedrivePolicy"]) == json.loads(_policy("mail.dead", 2))
    assert sqs.list_queues()["QueueUrls"] == [url]

    node.run("queue", "create", "failed")
    changes = {"RedrivePolicy": _policy("failed", 1), "MaximumMessageSize": "1048576"}
    sqs.set_queue_attributes(QueueUrl=url, Attributes=changes)
    body = "x" * 1_048_576
    send(sqs, url, body)
    fail(sqs, url)
    assert bodies(receive(sqs, "failed")) == [body]

    node.run("queue", "create", "other")
    sqs.delete_queue(QueueUrl="other")
    assert not {"other", "other.dead"} & set(_topics(node))


def test_concurrent_creations_all_succeed_and_every_broker_serves_the_queue_at_once(nodes):
    clients = [client(nodes[number]) for number in (1, 2, 3)]

    def create_and_send(number):
        url = create(clients[number % 3], "mail.fifo", VisibilityTimeout="1800")
        send(clients[(number + 1) % 3], url, f"job-{number}")

    def has_won(number):
        try:
            return bool(create(clients[number % 3], "contested", VisibilityTimeout=str(number)))
        except clients[number % 3].exceptions.QueueNameExists:
            return False

    with ThreadPoolExecutor(9) as pool:
        list(pool.map(create_and_send, range(9)))
        winners = [number for number, won in enumerate(pool.map(has_won, range(9))) if won]
    assert len(receive(clients[0], "mail.fifo", 9)) == 9
    assert [{_settings(sqs, "contested")["VisibilityTimeout"] for sqs in clients}] == [{str(it)} for it in winners]

    for number, sqs in enumerate(clients):
        other = clients[number - 1]
        create(sqs, "brief")
        assert "brief" in _names(other.list_queues()["QueueUrls"])
        sqs.set_queue_attributes(QueueUrl="brief", Attributes={"DelaySeconds": str(number + 1)})
        assert _settings(other, "brief")["DelaySeconds"] == str(number + 1)
        sqs.delete_queue(QueueUrl="brief")
        assert "brief" not in _names(other.list_queues()["QueueUrls"])
