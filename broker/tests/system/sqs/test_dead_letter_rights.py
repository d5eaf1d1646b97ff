"""A redrive finishes jobs in the dead-letter queue, so it needs the right to work on that queue."""

import http.client
import ssl

from system.queues.rights import PASSWORD, login
from until import until

from .steps import WITHIN


def test_a_redrive_needs_read_on_the_group_of_the_dead_letter_queue(stage, start_nodes):
    nodes = start_nodes(1, with_tls=True)
    for name in ("failed", "mail"):
        nodes.run("queue", "create", name)
    nodes.run("topic", "alter", "failed", "--config", "errors.deadletterqueue.group.enable=true")
    nodes.run("group", "alter", "mail", "--config", "errors.deadletterqueue.topic.name=failed")
    nodes.run("queue", "send", "mail", "a", "b")
    nodes.run("queue", "work", "mail", "--count", 2, "--reject-status", 1, "--", "false")
    until("the dead letters arrive", lambda: nodes.json("queue", "describe", "failed")["waiting"] == 2, WITHIN)

    password = stage.dir / "password"
    password.write_text(PASSWORD)
    for user in ("root", "team"):
        nodes.run("user", "create", user, "--new-password-file", password)
    nodes.run("acl", "allow", "team", "all", "--topic", "*", "--group", "mail*")
    nodes.run("cluster", "superuser", "root")
    nodes.run("cluster", "access", "on")
    until("clients must log in", lambda: nodes.run("topic", "list", check=False).returncode, WITHIN)

    def post(path):
        tls = ssl.create_default_context(cafile=nodes.certs / "ca.pem")
        connection = http.client.HTTPSConnection("127.0.0.1", nodes[1].ports["http"], context=tls, timeout=WITHIN)
        try:
            connection.request("POST", f"/topics/mail/{path}&consumer=mail", headers=login("team"))
            return connection.getresponse().status
        finally:
            connection.close()

    team = ("--user", "team", "--password-file", password)
    assert [post("redrive?max=1"), post("discard?job=0:0")] == [403, 403]
    assert "read on that queue's group" in nodes.run("queue", "redrive", "mail", *team, check=False).stderr

    nodes.run("acl", "allow", "team", "read", "--group", "failed", "--user", "root", "--password-file", password)
    until("the discard is allowed", lambda: post("discard?job=0:0") == 200, WITHIN)
    nodes.run("queue", "redrive", "mail", *team)

    assert [job["value"] for job in nodes.json("queue", "jobs", "mail", *team)["jobs"]] == ["b"]
    assert nodes.json("queue", "jobs", "failed", *team)["jobs"] == []
