"""Prepares the records, jobs and users that the tests look at."""

from confluent_kafka import Producer

from console.visitor import WITHIN, Visitor
from system.security.https import require_logins
from until import until

PASSWORD = "correct-horse"


def produce(node, topic, records):
    """Each record is a dictionary with the arguments of `Producer.produce`."""
    producer = Producer({"bootstrap.servers": node.bootstrap, "enable.idempotence": True})
    for record in records:
        producer.produce(topic, **record)
    assert producer.flush(WITHIN) == 0
    producer.close()


def lease(api, queue, most=1):
    """Returns the receipts of at least one job."""
    target = f"/topics/{queue}/leases?consumer={queue}&max={most}"
    jobs = until("a job", lambda: api("POST", target)["messages"], WITHIN)
    return [job["receipt"] for job in jobs]


def reject(api, queue, jobs=1, reason="broken"):
    """Lets the next jobs fail for good."""
    while jobs:
        receipts = lease(api, queue, min(jobs, 100))
        api("POST", f"/topics/{queue}/acks?consumer={queue}", reject=receipts, reason=reason)
        jobs -= len(receipts)


def listed(node, queue):
    return next(it for it in node.json("queue", "list")["queues"] if it["name"] == queue)


def add_users(nodes):
    """Requires logins. `root` is a superuser, and `ann` may read only the topics and groups `shop-*`."""
    secret = nodes.stage.dir / "password"
    secret.write_text(PASSWORD)
    for user in ("root", "ann"):
        nodes.run("user", "create", user, "--new-password-file", secret)

    nodes.run("acl", "allow", "ann", "read", "--topic", "shop-*", "--group", "shop-*")
    require_logins(nodes)


def visitor_as(user, browser, report, node):
    """The browser asks for no password, because the address contains the login."""
    return Visitor(browser, report, f"https://{user}:{PASSWORD}@{node.address('manager-http')}")
