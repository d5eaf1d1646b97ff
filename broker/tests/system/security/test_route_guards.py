"""No HTTP operation and no action of SQS serves a user who lacks the right, neither directly nor through a relay.

A broker's handlers act with a node's rights, so a handler that omits its check is open to every user.
"""

import json
from dataclasses import dataclass

import botocore.session
from confluent_kafka import Producer

from system.interface.openapi import operations
from system.sqs.signing import Signer, create_key
from until import until

from .https import HttpsClient, require_logins
from .route_samples import (
    BROKER,
    JOB_KEY,
    MANAGER,
    QUEUE,
    SECRET,
    SQS_DEAD_LETTERS,
    SQS_QUEUE,
    TRANSACTION,
    UNSUPPORTED_ACTIONS,
    Right,
    Sample,
    sqs_actions,
)

READER = Right.LOGIN | Right.DESCRIBE_CLUSTER
USERS = {
    None: Right.NONE,
    "without-acls": Right.LOGIN,
    "reader": READER,
    "operator": READER | Right.ALTER_CLUSTER,
    "owner-of-topics": READER | Right.TOPICS | Right.DESCRIBE_TOPICS,
    "owner-of-groups": READER | Right.GROUPS,
}
# Some actions of SQS need only Describe on the topic, so a further user has no other right on topics.
SQS_USERS = USERS | {"viewer-of-topics": Right.LOGIN | Right.DESCRIBE_TOPICS | Right.GROUPS}
ACLS = {
    Right.DESCRIBE_TOPICS: {"operation": "describe", "resource": "topic"},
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
    "relay": Entrance([it for it in BROKER if it.target != "/"], "manager-http", "/v1/data", Right.LOGIN),
}


def test_every_operation_has_a_sample():
    sampled = {f"broker {it.operation}" for it in BROKER} | {f"manager {it.operation}" for it in MANAGER}
    assert sampled == set(operations())

    actions = botocore.session.get_session().get_service_model("sqs").operation_names
    assert {it.name for it in sqs_actions("", "", "", "")} | UNSUPPORTED_ACTIONS == set(actions)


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


def test_every_sqs_action_refuses_a_user_who_lacks_a_right(start_nodes):
    nodes = start_nodes(1, with_tls=True)
    signers = {user: Signer(nodes, create_key(nodes, user) if user else None) for user in [*SQS_USERS, "root"]}
    grant_rights(HttpsClient(nodes, "root"))
    require_logins(nodes)

    root = signers["root"]
    receipt = store_sqs_secrets(root)
    task = start_slow_move_task(root)
    actions = sqs_actions(SQS_QUEUE, SQS_DEAD_LETTERS, receipt, task)
    # A refusal must not tell whether the queue exists.
    on_absent_queues = sqs_actions("absent", "absent-too", receipt, task)

    def describe():
        attributes = root.call("GetQueueAttributes", {"QueueUrl": SQS_QUEUE, "AttributeNames": ["All"]})
        return attributes, root.call("ListQueueTags", {"QueueUrl": SQS_QUEUE}), root.call("ListQueues", {})

    before = describe()
    faults = []
    for user, rights in SQS_USERS.items():
        for action in actions + on_absent_queues:
            if fault := find_sqs_fault(signers[user], rights, action):
                faults.append(f"{action.name} {action.parameters} as {user}: {fault}")

    assert not faults, "\n".join(faults)
    assert describe() == before

    # A broker takes a manager for a node, and yet a relayed request needs a signature.
    for method in ("GET", "POST"):
        target = f"/v1/data/000000000000/{SQS_QUEUE}?Action=ReceiveMessage"
        status, text = HttpsClient(nodes, "reader").send(method, target, listener="manager-http")
        assert status in (403, 404), text

    # A refusal proves something only if a superuser gets another answer.
    for action in actions:
        status, text = root.send(action.name, action.parameters)
        assert status == 200, f"{action.name}: {text}"
        assert (action.hides or "") in text


def find_sqs_fault(signer, rights, action):
    """What is wrong with the response to a user who has these rights, if anything."""
    is_allowed = action.needs in rights
    if is_allowed and (not action.hides or Right.DESCRIBE_TOPICS in rights):
        return None

    status, text = signer.send(action.name, action.parameters)
    if is_allowed:
        return None if status == 200 and action.hides not in text else f"unexpected response: {status} {text[:200]}"

    cause = "not authorized" if Right.LOGIN in rights else "MissingAuthenticationToken"
    return None if status == 403 and cause in text else f"not refused: {status} {text[:200]}"


def store_sqs_secrets(root):
    """Creates a queue with a tag, a dead-letter queue and two messages, and returns the receipt of one message."""
    target = f"arn:aws:sqs:us-east-1:000000000000:{SQS_DEAD_LETTERS}"
    policy = json.dumps({"deadLetterTargetArn": target, "maxReceiveCount": 5})
    attributes = {"RedrivePolicy": policy, "VisibilityTimeout": "600"}
    root.call("CreateQueue", {"QueueName": SQS_DEAD_LETTERS})
    root.call("CreateQueue", {"QueueName": SQS_QUEUE, "Attributes": attributes, "tags": {"team": SECRET}})

    for _ in range(2):
        root.call("SendMessage", {"QueueUrl": SQS_QUEUE, "MessageBody": SECRET})
    [message] = root.call("ReceiveMessage", {"QueueUrl": SQS_QUEUE, "WaitTimeSeconds": 20})["Messages"]
    return message["ReceiptHandle"]


def start_slow_move_task(root):
    """Returns the handle of a task that outlasts the test, and that has queues of its own."""
    source, destination = (f"arn:aws:sqs:us-east-1:000000000000:{name}" for name in ("moved-from", "moved-to"))
    policy = json.dumps({"deadLetterTargetArn": source, "maxReceiveCount": 5})
    root.call("CreateQueue", {"QueueName": "moved-from"})
    root.call("CreateQueue", {"QueueName": "moved-to", "Attributes": {"RedrivePolicy": policy}})

    entries = [{"Id": str(number), "MessageBody": "text"} for number in range(10)]
    for _ in range(30):
        root.call("SendMessageBatch", {"QueueUrl": "moved-from", "Entries": entries})
    task = {"SourceArn": source, "DestinationArn": destination, "MaxNumberOfMessagesPerSecond": 1}
    return root.call("StartMessageMoveTask", task)["TaskHandle"]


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
        for user, rights in SQS_USERS.items()
        for right, acl in ACLS.items()
        if right in rights
    ]
    assert root.send("PATCH", "/acls", {"add": acls})[0] == 200
