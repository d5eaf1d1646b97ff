"""With `allow.everyone.if.no.acl.found`, a group without ACLs must not reveal the jobs of a protected topic."""

from .https import HttpsClient, require_logins

TARGET = "errors.deadletterqueue.topic.name"


def test_no_route_sends_the_failed_jobs_of_a_protected_topic_to_an_open_topic(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    eve = HttpsClient(nodes, "eve")
    root = HttpsClient(nodes, "root")
    nodes.run("queue", "create", "hr")
    nodes.run("topic", "create", "park", "--config", "errors.deadletterqueue.group.enable=true")
    assert root.send("POST", "/consumers", {"topic": "hr", "consumer": "audit", "shared": True})[0] < 300

    nodes.run("acl", "allow", "worker", "read", "--topic", "hr*")
    nodes.run("cluster", "config", "set", "allow.everyone.if.no.acl.found=true")
    require_logins(nodes)
    nodes.wait_notice("share groups of a protected topic", '"hr" (of hr)')

    as_eve = ["--client-cert", eve.certificate, "--client-key", eve.certificate]
    refused = nodes.run("group", "alter", "hr", "--config", f"{TARGET}=park", *as_eve, check=False)
    assert refused.returncode == 1 and "authoriz" in refused.stderr

    nodes.run("topic", "create", "own", *as_eve)
    registration = {"topic": "own", "consumer": "hr", "shared": True, "dead_letter_topic": "park"}
    assert eve.send("POST", "/consumers", registration)[0] == 403
    assert eve.send("POST", "/queues", {"name": "audit"})[0] == 403
    assert eve.send("PATCH", "/groups/hr", {"configs": {TARGET: "park"}})[0] == 403

    nodes.run("group", "delete", "hr", *as_eve)
    assert eve.send("PATCH", "/groups/hr", {"configs": {TARGET: "park"}})[0] == 403

    acl = {"user": "eve", "effect": "allow", "operation": "alter-configs", "resource": "group", "name": "hr"}
    assert root.send("PATCH", "/acls", {"add": [acl]})[0] == 200
    assert eve.send("PATCH", "/groups/hr", {"configs": {TARGET: "park"}})[0] == 200
