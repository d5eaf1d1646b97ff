"""A restore and a promoted standby serve the queues that SQS has created."""

import json

import pytest

from cluster import NOT_YET
from linked import Link, flotilla
from until import until

from .clients import client, counts
from .steps import WITHIN, arn, bodies, create, delete, fail, receive, send

pytestmark = pytest.mark.long

NAMES = ("failed", "mail", "orders.fifo")
# The positions of groups are a few state files older than the recovery point.
POSITIONS_MS = 2_000


def _fill(sqs):
    """Leaves a finished, a waiting and a delayed message, a dead letter, and a deleted dead letter."""
    letters = create(sqs, "failed")
    mail = create(sqs, "mail", "failed", VisibilityTimeout="43200", ReceiveMessageWaitTimeSeconds="1")
    orders = create(sqs, "orders.fifo", ContentBasedDeduplication="true", VisibilityTimeout="0")
    sqs.tag_queue(QueueUrl=mail, Tags={"team": "post, parcels", "empty": ""})

    send(sqs, mail, "finished")
    delete(sqs, mail, *receive(sqs, mail))
    send(sqs, mail, "deleted letter")
    fail(sqs, mail)
    delete(sqs, letters, *receive(sqs, letters))
    ids = send(sqs, mail, "letter")
    fail(sqs, mail)
    until("the dead letter arrives", lambda: counts(sqs, letters) == (1, 0, 0), WITHIN)

    ids += send(sqs, mail, "waiting")
    sqs.send_message(QueueUrl=mail, MessageBody="delayed", DelaySeconds=900)

    # More attempts than a limited queue can have.
    send(sqs, orders, "order")
    for _ in range(26):
        fail(sqs, orders)
    return ids


def _settings(sqs):
    found = {}
    for url in sqs.list_queues()["QueueUrls"]:
        attributes = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
        found[url.rsplit("/", 1)[1]] = attributes, sqs.list_queue_tags(QueueUrl=url).get("Tags")
    return found


def _check(sqs, bootstrap, settings, ids):
    assert _settings(sqs) == settings
    letters, mail, orders = (sqs.get_queue_url(QueueName=name)["QueueUrl"] for name in NAMES)

    flotilla(bootstrap, "queue", "redrive", "mail")
    assert {message["MessageId"] for message in fail(sqs, mail, 2)} == set(ids)
    again = receive(sqs, letters, 2)
    assert bodies(again) == ["letter", "waiting"]
    assert again[0]["Attributes"]["DeadLetterQueueSourceArn"] == arn("mail")
    assert [counts(sqs, url) for url in (letters, mail)] == [(0, 2, 0), (0, 0, 1)]

    send(sqs, orders, "order")
    assert receive(sqs, orders)[0]["Attributes"]["ApproximateReceiveCount"] == "27"
    assert counts(sqs, orders) == (0, 1, 0), "the deduplication id is still known"


def _client_of(site):
    return client(f"http://{site.address(min(site.nodes), 'http')}")


def test_a_restore_brings_back_the_queues(case):
    site = case.start()
    source = _client_of(site)
    ids = _fill(source)
    site.wait_backed_up(POSITIONS_MS)
    settings = _settings(source)
    site.kill()

    spare = case.spare()
    assert case.restore(spare)["warnings"] == []
    _check(_client_of(spare), spare.bootstrap, settings, ids)


def test_a_promoted_standby_serves_the_queues(stage, start_node):
    source = start_node(name="source")
    standby = start_node()
    ids = _fill(client(source))

    link = Link(stage, source.bootstrap, standby.bootstrap)
    link.start()

    def jobs(node):
        listed = (node.json("queue", "jobs", name)["jobs"] for name in NAMES)
        return [[(job["value"], job["state"], job["attempts"]) for job in some] for some in listed]

    until("the standby follows", lambda: jobs(standby) == jobs(source), WITHIN, every=0.5, ignoring=NOT_YET)
    sqs = client(standby)
    assert "Messages" not in sqs.receive_message(QueueUrl=sqs.get_queue_url(QueueName="mail")["QueueUrl"])

    promoted = link.command("promote", "--json")
    assert promoted.returncode == 0, promoted.stderr
    assert json.loads(promoted.stdout)["warnings"] == []
    _check(sqs, standby.bootstrap, _settings(client(source)), ids)
