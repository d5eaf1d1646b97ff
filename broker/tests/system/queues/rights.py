"""ACLs and quotas of workers, on a single node that requires a login."""

import base64
import http.client
import json
import ssl
import time

from job_queue.queue import WITHIN, same, soon
from node_metrics import Metrics

PASSWORD = "only for this test"
RIGHTS = {
    "worker": ["read", "--topic", "jobs", "--group", "workers"],
    "owner": ["read,alter-configs,describe-configs", "--topic", "jobs", "--group", "workers"],
    "topic-only": ["read", "--topic", "jobs"],
    "group-only": ["read", "--group", "workers"],
}
BYTES_PER_SECOND, BURST_SECONDS, DEBT_SECONDS = 10_000, 10, 2
LEASE, ACK = "/topics/jobs/leases?consumer=workers", "/topics/jobs/acks?consumer=workers"


def login(user):
    credentials = base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
    return {"Authorization": f"Basic {credentials}"}


def play(stage, report, nodes):
    (secret := stage.dir / "password").write_text(PASSWORD)
    for user in ("root", *RIGHTS):
        nodes.run("user", "create", user, "--new-password-file", secret)
    for user, rights in RIGHTS.items():
        nodes.run("acl", "allow", user, *rights)
    nodes.run("acl", "allow", "owner", "read", "--topic", "other")
    nodes.run("acl", "allow", "owner", "write", "--topic", "failed")
    nodes.run("quota", "set", "worker", "--read", BYTES_PER_SECOND)
    nodes.run("topic", "create", "jobs", "--partitions", 1)
    nodes.run("cluster", "superuser", "root")
    nodes.run("cluster", "access", "on")
    tls = ssl.create_default_context(cafile=nodes.certs / "ca.pem")
    port = nodes[1].ports["http"]

    def send(user, path, body=None, method="POST"):
        connection = http.client.HTTPSConnection("127.0.0.1", port, context=tls, timeout=WITHIN)
        try:
            connection.request(method, path, json.dumps(body), login(user))
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        finally:
            connection.close()

    def allowed(path, body=None, method="POST"):
        statuses = {user: send(user, path, body, method)[0] for user in RIGHTS}
        assert all(status < 300 or status == 403 for status in statuses.values()), statuses
        return [user for user, status in statuses.items() if status < 300]

    soon(report, "a stranger gets no lease", lambda: send("stranger", LEASE)[0], 401)
    shared, both = {"topic": "jobs", "consumer": "workers", "shared": True}, ["worker", "owner"]
    same(report, "registering needs Read on the topic and the group", allowed("/consumers", shared), both)
    same(report, "so does a lease", allowed(LEASE), both)
    same(report, "so does an acknowledgement", allowed(ACK, {}), both)
    same(report, "settings need AlterConfigs", allowed("/consumers", shared | {"lock_ms": 60_000}), ["owner"])
    configs = {"configs": {"share.delivery.count.limit": 3}}
    same(report, "also through PATCH", allowed("/groups/workers", configs, "PATCH"), ["owner"])
    send("root", "/topics", {"name": "failed", "configs": {"errors.deadletterqueue.group.enable": True}})
    for topic, right, users in (("other", "more than Read", []), ("failed", "Write", ["owner"])):
        patched = allowed("/groups/workers", {"configs": {"errors.deadletterqueue.topic.name": topic}}, "PATCH")
        registered = allowed("/consumers", shared | {"dead_letter_topic": topic})
        same(report, f"a dead-letter topic needs {right}", [patched, registered], [users, users])
    redrive = "/topics/jobs/redrive?consumer=workers"
    for right in ("read group workers.redrive.jobs", "write topic jobs", "read topic failed"):
        same(report, f"a redrive needs {right}", allowed(redrive), [])
        acl = dict(zip(("operation", "resource", "name"), right.split(), strict=True), user="owner", effect="allow")
        assert send("root", "/acls", {"add": [acl]}, "PATCH")[0] == 200
    soon(report, "and no more", lambda: allowed(redrive), ["owner"])
    discard = "/topics/jobs/discard?consumer=workers&partition=0&offset=0"
    for resource, name in (("group", "workers.redrive.jobs"), ("topic", "failed")):
        soon(report, "with these rights, a discard looks for the letter", lambda: send("owner", discard)[0], 404)
        acl = {"operation": "read", "resource": resource, "name": name, "user": "owner", "effect": "allow"}
        assert send("root", "/acls", {"remove": [acl]}, "PATCH")[0] == 200
        soon(report, f"a discard needs read {resource} {name}", lambda: send("owner", discard)[0], 403)
        assert send("root", "/acls", {"add": [acl]}, "PATCH")[0] == 200
    seen = {user: send(user, "/groups/workers", method="GET")[1] for user in ("worker", "owner", "group-only")}
    same(report, "configs need DescribeConfigs", [user for user in seen if seen[user]["configs"]], ["owner"])
    same(report, "partitions need a right to their topic", [user for user in seen if seen[user]["partitions"]], both)
    (listed,) = send("group-only", "/groups", method="GET")[1]["groups"]
    same(report, "also in the list", listed["topics"], {})

    def series(user):
        return "flotilla_share_group_waiting_records" in {it.name for it in Metrics([port], login(user), tls).samples}

    soon(report, "and the metrics need both", lambda: [user for user in RIGHTS if series(user)], both)

    for _ in range(2):
        send("root", "/topics/jobs/messages", "x" * BYTES_PER_SECOND * (BURST_SECONDS + DEBT_SECONDS))
    begun = time.monotonic()
    leased = [len(send("worker", LEASE)[1]["messages"]) for _ in range(2)]
    waited = time.monotonic() - begun
    report.check("a worker beyond its read quota waits", leased == [1, 1] and waited >= DEBT_SECONDS, f"{waited:.1f} s")
