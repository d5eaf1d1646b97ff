"""The status and the events show a user only what the ACLs allow."""

import json

from system.sqs.signing import create_key
from until import until

from .https import HttpsClient, require_logins


def test_events_and_notices_follow_the_acls_of_their_reader(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    nodes.run("acl", "allow", "ann", "describe", "--cluster")
    for queue in ("hr-layoffs", "shop-mail"):
        nodes.run("queue", "create", queue, "--partitions", 1)
        nodes.run("queue", "send", queue, "job")
        nodes.run("queue", "pause", queue)
        nodes.run("topic", "alter", queue, "--config", "max.message.bytes=765432")
    nodes.run("acl", "allow", "ann", "read", "--topic", "shop-mail", "--group", "shop-mail")
    nodes.run("acl", "allow", "bob", "read", "--topic", "hr-layoffs")
    nodes.run("acl", "remove", "bob", "read", "--topic", "hr-layoffs")
    key_id, secret = create_key(nodes, "bob")
    nodes.run("user", "delete", "bob")
    require_logins(nodes)
    root, ann = HttpsClient(nodes, "root"), HttpsClient(nodes, "ann")

    def page(reader, path):
        status, text = reader.send("GET", path, listener="manager-http")
        assert status == 200, text
        return text

    until("both queues have a notice", lambda: page(root, "/v1/status").count("the group is paused") == 2, 60)
    until("the last event is recorded", lambda: "clients must authenticate" in page(root, "/v1/events"), 60)

    events = page(root, "/v1/events")
    assert events.count("max.message.bytes=765432") == 2
    assert secret not in events
    assert {event["text"] for event in json.loads(events) if event["kind"] == "access"} >= {
        "an ACL that allows User:bob Read on topic 'hr-layoffs' was added",
        "an ACL that allows User:bob Read on topic 'hr-layoffs' was removed",
        f"access key {key_id} of user bob was created",
        f"access key {key_id} of user bob was deleted",
        "user bob was deleted",
        "user root is now a superuser",
    }

    status, events = page(ann, "/v1/status"), page(ann, "/v1/events")
    assert "share group 'shop-mail'" in status and "topic shop-mail was created" in events
    assert "hr-layoffs" not in status + events
    assert "765432" not in events
