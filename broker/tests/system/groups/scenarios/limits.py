"""Quotas and ACLs apply to share consumers."""

import re

from report import Report
from stage import http_get

from .admin import Admin
from .libraries import Library
from .workers import Queue

PASSWORD = "staple"


def quota(report: Report, admin: Admin, library: Library) -> None:
    """A client may burst ten seconds' worth, so it is throttled once it has fetched 100 kB."""
    queue = Queue(admin, library, "quota")
    admin.cluster.broker("quota", "set", "ANONYMOUS", "--client-id", f"{queue.name}/slow.", "--read", "10000")
    before = _throttled(admin)
    queue.write(*["." * 1000] * 130)
    worker = queue.join("slow")
    queue.wait_settled(130)
    queue.write("accept")
    queue.wait_settled(131)
    queue.close()
    # Java and franz-go pause when they are told to. The broker holds back the requests of librdkafka.
    is_delayed = _throttled(admin) > before if library.name == "librdkafka" else worker.words("throttled")
    report.check(f"{library.name}: a fetch quota delays a share consumer", is_delayed)
    queue.check(report, "which still accepts each record", queue.accepted(), list(range(131)))


def acls(report: Report, admin: Admin, libraries: list[Library]) -> None:
    """From here on, clients must authenticate."""
    cluster, secret = admin.cluster, admin.cluster.stage.dir / "password"
    secret.write_text(PASSWORD)
    rights = {
        "allowed": [("read", "--group"), ("read", "--topic")],
        "no-group": [("read", "--topic")],
        "no-topic": [("read", "--group"), ("describe", "--topic")],
    }
    for user in ("root", *rights):
        cluster.broker("user", "create", user, "--new-password-file", secret)
    for user, pairs in rights.items():
        for operation, resource in pairs:
            cluster.broker("acl", "allow", user, operation, resource, "guarded*")
    queues = [Queue(admin, library, "guarded") for library in libraries]
    for queue in queues:
        queue.write("accept")
    for words in (("superuser", "root"), ("access", "on")):
        done = cluster.manager(*words)
        assert done.returncode == 0, done.stderr
    admin.wait("each broker asks for a login", lambda: not any(map(admin.answers, cluster.brokers)))
    for queue in queues:
        for user, resource in (("no-group", "group"), ("no-topic", "topic")):
            worker = queue.join(user, user=user, password=PASSWORD)
            error = admin.wait(f"{worker.name} is refused", worker.errors)
            queue.close()
            is_named = re.search(f"{resource}[_ ]?authorization", error, re.IGNORECASE)
            report.check(f"{queue.library.name}: is refused without Read on the {resource}", is_named, error[:100])
        queue.join("allowed", user="allowed", password=PASSWORD)
        admin.wait("a user with both rights accepts the record", queue.accepted)
        queue.close()
        queue.check(report, "only a user with both rights gets the record", queue.deliveries(), {0: [1]})


def _throttled(admin: Admin) -> float:
    pages = (http_get(f"http://127.0.0.1:{port}/metrics", 30)[1] for port in admin.cluster.queue_port.values())
    counts = (re.findall(r"(?m)^flotilla_kafka_requests_throttled_total\S* (\S+)", page) for page in pages)
    return sum(float(count) for found in counts for count in found)
