"""No HTTP operation serves a user who lacks the right, neither directly nor through a manager's relay.

A broker's handlers act with a node's rights, so a handler that omits its check is open to every user.
"""

from dataclasses import dataclass

from confluent_kafka import Producer

from system.interface.openapi import operations
from until import until

from .https import HttpsClient, require_logins
from .route_samples import BROKER, JOB_KEY, MANAGER, QUEUE, SECRET, TRANSACTION, Right, Sample

# The relay admits only users who may describe the cluster. All users but the first two thus reach the broker's checks.
READER = Right.LOGIN | Right.DESCRIBE_CLUSTER
USERS = {
    None: Right.NONE,
    "without-acls": Right.LOGIN,
    "reader": READER,
    "operator": READER | Right.ALTER_CLUSTER,
    "owner-of-topics": READER | Right.TOPICS,
    "owner-of-groups": READER | Right.GROUPS,
}
ACLS = {
    Right.DESCRIBE_CLUSTER: {"operation": "describe", "resource": "cluster"},
    Right.ALTER_CLUSTER: {"operation": "alter", "resource": "cluster"},
    Right.TOPICS: {"operation": "all", "resource": "topic"},
    Right.GROUPS: {"operation": "all", "resource": "group"},
}


@dataclass(frozen=True)
class Entrance:
    """A way to send samples, and the rights that this way itself needs."""

    samples: list[Sample]
    listener: str
    prefix: str = ""
    needs: Right = Right.NONE

    def send(self, client, sample):
        return client.send(sample.method, self.prefix + sample.target, sample.body, self.listener)


ENTRANCES = {
    "broker": Entrance(BROKER, "http"),
    "manager": Entrance(MANAGER, "manager-http"),
    # The relay has no path for the broker's index.
    "relay": Entrance([it for it in BROKER if it.target != "/"], "manager-http", "/v1/data", Right.DESCRIBE_CLUSTER),
}


def test_every_operation_has_a_sample():
    sampled = {f"broker {it.operation}" for it in BROKER} | {f"manager {it.operation}" for it in MANAGER}
    assert sampled == set(operations())


def test_every_operation_refuses_a_user_who_lacks_a_right(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    root = HttpsClient(nodes, "root")
    store_secrets(nodes, root)
    grant_rights(root)
    require_logins(nodes)

    # A response that omits a secret proves something only if a superuser finds the secret there.
    for name, entrance in ENTRANCES.items():
        for sample in (it for it in entrance.samples if it.hides):
            what = f"{name}: {sample.operation} shows {sample.hides} to a superuser"
            until(what, lambda way=entrance, it=sample: it.hides in way.send(root, it)[1], 60)

    faults = []
    for user, rights in USERS.items():
        client = HttpsClient(nodes, user)
        for name, entrance in ENTRANCES.items():
            for sample in entrance.samples:
                if fault := find_fault(client, rights, entrance, sample):
                    faults.append(f"{name}: {sample.method} {sample.target} as {user}: {fault}")

    assert not faults, "\n".join(faults)


def find_fault(client, rights, entrance, sample):
    """What is wrong with the response to a user who has these rights, if anything."""
    is_allowed = (sample.needs | entrance.needs) in rights
    if is_allowed and sample.needs and not sample.hides:
        return None

    status, text = entrance.send(client, sample)
    if not is_allowed:
        # Status 403 also answers a foreign Host or Origin header, which says nothing about the ACLs.
        is_denied = status == 403 and ("not authorized" in text or "only a superuser" in text)
        is_refused = is_denied if Right.LOGIN in rights else status == 401
        return None if is_refused else f"not refused: {status} {text[:200]}"

    if status != sample.status:
        return f"unexpected status: {status} {text[:200]}"

    # The owners of topics or groups may see the queue's name, but a job's key needs both rights.
    hidden = JOB_KEY if rights & (Right.TOPICS | Right.GROUPS) else f"{SECRET}-"
    return next((f"shows {line[:200]}" for line in text.splitlines() if hidden in line), None)


def store_secrets(nodes, root):
    """Creates an ordered queue with a blocked key, and leaves a transaction open."""
    nodes.run("queue", "create", QUEUE, "--ordered")
    for _ in range(3):
        assert root.send("POST", f"/topics/{QUEUE}/messages?key={JOB_KEY}", SECRET)[0] < 300
    for wait_ms in (10_000, 0):
        assert root.send("POST", f"/topics/{QUEUE}/leases?consumer={QUEUE}&wait_ms={wait_ms}")[0] == 200

    nodes.run("topic", "create", f"{SECRET}-topic", "--partitions", 1)
    producer = Producer(root.kafka_config() | {"transactional.id": TRANSACTION, "transaction.timeout.ms": 600_000})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(f"{SECRET}-topic", SECRET)
    assert producer.flush(60) == 0


def grant_rights(root):
    acls = [
        {"user": user, "effect": "allow", **acl}
        for user, rights in USERS.items()
        for right, acl in ACLS.items()
        if right in rights
    ]
    assert root.send("PATCH", "/acls", {"add": acls})[0] == 200
