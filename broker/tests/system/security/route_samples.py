"""A valid request for each HTTP operation and each action of SQS, and the rights without which it must be refused.

`test_route_guards.py` sends them. To cover another request, add a `Sample` or an `Action`. An operation may have
several.
"""

from dataclasses import dataclass
from enum import Flag, auto
from typing import Any

# Every name and every record that the ACLs protect contains this word.
SECRET = "secret"
QUEUE = f"{SECRET}-queue"
JOB_KEY = f"{SECRET}-key"
TRANSACTION = f"{SECRET}-transaction"
SQS_QUEUE = f"{SECRET}-sqs"
SQS_DEAD_LETTERS = f"{SECRET}-sqs-dead"
PLACEHOLDERS = {
    "topic": QUEUE,
    "queue": QUEUE,
    "group": QUEUE,
    "job": "0:0",
    "partition": 0,
    "id": 1,
    "name": "ann",
    "key": "FLOT0000000000000000",
    "path": "topics",
    "action": "kill",
}


class Right(Flag):
    NONE = 0
    LOGIN = auto()
    # Every operation on all resources of a kind.
    TOPICS = auto()
    GROUPS = auto()
    TRANSACTIONS = auto()
    DESCRIBE_TOPICS = auto()
    DESCRIBE_CLUSTER = auto()
    ALTER_CLUSTER = auto()
    SUPERUSER = auto()


@dataclass(frozen=True)
class Sample:
    # The method and the path, as in the OpenAPI document.
    operation: str
    needs: Right
    query: str = ""
    body: object = None
    # Text that a superuser finds in the response, and that the response omits for a user without ACLs.
    hides: str | None = None
    # The status of an operation that is open to everyone.
    status: int = 200

    @property
    def method(self) -> str:
        return self.operation.split()[0]

    @property
    def target(self) -> str:
        path = self.operation.split()[1].format_map(PLACEHOLDERS)
        return f"{path}?{self.query}" if self.query else path


@dataclass(frozen=True)
class Action:
    # The name and the parameters, as in botocore's model of SQS.
    name: str
    needs: Right
    parameters: dict[str, Any]
    # Text that a superuser finds in the response, and that the response omits for a user without ACLs.
    hides: str | None = None


WORKER = Right.TOPICS | Right.GROUPS
CONSUMER = f"consumer={QUEUE}"
ONE_JOB = f"{CONSUMER}&job=0:0"
ACL = {"user": "ann", "effect": "allow", "operation": "read", "resource": "topic", "name": "lines"}

BROKER = [
    Sample("GET /", Right.NONE),
    Sample("GET /healthz", Right.NONE),
    Sample("GET /readyz", Right.NONE),
    Sample("GET /openapi.yaml", Right.NONE),
    Sample("GET /metrics", Right.NONE, hides=JOB_KEY),
    # Topics and records
    Sample("GET /topics", Right.LOGIN, hides=QUEUE),
    Sample("GET /topics", Right.LOGIN, "details=true", hides=QUEUE),
    Sample("POST /topics", Right.TOPICS, body={"name": "new"}),
    Sample("GET /topics/{topic}", Right.TOPICS),
    Sample("PATCH /topics/{topic}", Right.TOPICS, body={"partitions": 9}),
    Sample("PATCH /topics/{topic}", Right.TOPICS, body={"configs": {"retention.ms": "86400000"}}),
    Sample("DELETE /topics/{topic}", Right.TOPICS),
    Sample("POST /topics/{topic}/messages", Right.TOPICS, body="text"),
    Sample("POST /topics/{topic}/batch", Right.TOPICS, body={"messages": [{"value": "text"}]}),
    Sample("POST /topics/{topic}/search", Right.TOPICS, body={}),
    Sample("POST /producers", Right.TOPICS),
    Sample("POST /consumers", WORKER, body={"topic": QUEUE, "consumer": "new"}),
    Sample("POST /consumers", WORKER, body={"topic": QUEUE, "consumer": "new", "shared": True}),
    Sample("GET /topics/{topic}/messages", WORKER, CONSUMER),
    Sample("GET /topics/{topic}/size", WORKER, CONSUMER),
    # Jobs
    Sample("GET /queues", Right.LOGIN, hides=QUEUE),
    Sample("POST /queues", WORKER, body={"name": "new"}),
    Sample("GET /queues/{queue}", WORKER),
    Sample("DELETE /queues/{queue}", WORKER),
    Sample("DELETE /queues/{queue}", WORKER, "dry_run=true"),
    Sample("POST /leases", WORKER, f"queues={QUEUE}"),
    Sample("POST /topics/{topic}/leases", WORKER, CONSUMER),
    Sample("POST /topics/{topic}/acks", WORKER, CONSUMER, body={"accept": []}),
    Sample("GET /topics/{topic}/jobs", WORKER, CONSUMER),
    Sample("POST /topics/{topic}/cancel", WORKER, ONE_JOB),
    Sample("GET /topics/{topic}/dead-letters", WORKER, CONSUMER),
    Sample("POST /topics/{topic}/discard", WORKER, ONE_JOB),
    Sample("POST /topics/{topic}/redrive", WORKER, CONSUMER),
    Sample("GET /queues/{queue}/jobs", WORKER, "id=first"),
    Sample("GET /queues/{queue}/jobs/{job}", WORKER),
    Sample("POST /queues/{queue}/retry", WORKER, "all=true"),
    Sample("POST /queues/{queue}/purge", WORKER),
    Sample("POST /queues/{queue}/pause", WORKER),
    Sample("POST /queues/{queue}/resume", WORKER),
    # Groups and transactions
    Sample("GET /groups", Right.LOGIN, hides=QUEUE),
    Sample("GET /groups/{group}", Right.GROUPS),
    Sample("PATCH /groups/{group}", Right.GROUPS, body={"configs": {"share.delivery.count.limit": "3"}}),
    Sample("DELETE /groups/{group}", Right.GROUPS),
    Sample("POST /groups/{group}/offsets", Right.GROUPS, body={"to": "earliest"}),
    Sample("GET /transactions", Right.LOGIN, hides=TRANSACTION),
    Sample("DELETE /transactions/{id}", Right.TRANSACTIONS),
    # The cluster
    Sample("GET /brokers", Right.DESCRIBE_CLUSTER, hides=QUEUE),
    Sample("GET /brokers/{id}", Right.DESCRIBE_CLUSTER),
    Sample("GET /users", Right.DESCRIBE_CLUSTER),
    Sample("PUT /users/{name}", Right.ALTER_CLUSTER, body={"password": "a new password"}),
    Sample("DELETE /users/{name}", Right.ALTER_CLUSTER),
    Sample("GET /access-keys", Right.DESCRIBE_CLUSTER),
    Sample("POST /access-keys", Right.ALTER_CLUSTER, body={"user": "reader"}),
    Sample("POST /access-keys", Right.SUPERUSER, body={"user": "root"}),
    Sample("DELETE /access-keys/{key}", Right.ALTER_CLUSTER),
    Sample("GET /acls", Right.DESCRIBE_CLUSTER),
    Sample("PATCH /acls", Right.ALTER_CLUSTER, body={"add": [ACL]}),
]

MANAGER = [
    Sample("GET /healthz", Right.NONE),
    Sample("GET /readyz", Right.NONE),
    Sample("GET /metrics", Right.NONE),
    Sample("GET /openapi.yaml", Right.NONE),
    Sample("GET /v1/logout", Right.NONE, status=401),
    # Only `flotilla dev` serves these two.
    Sample("GET /v1/dev", Right.NONE, status=404),
    Sample("POST /v1/dev/nodes/{id}/{action}", Right.NONE, status=404),
    # Users. The entrance "relay" tests the requests that a manager passes on.
    Sample("GET /", Right.LOGIN),
    Sample("GET /v1/me", Right.LOGIN),
    Sample("GET /v1/data/{path}", Right.LOGIN, hides=QUEUE),
    Sample("POST /v1/data/{path}", Right.TOPICS, body={"name": "new"}),
    *(Sample(f"{method} /v1/data/{{path}}", Right.LOGIN) for method in ("PUT", "PATCH", "DELETE")),
    # Readers
    Sample("GET /cluster", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/status", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/brokers", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/brokers/{id}/draining", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/clients", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/topics", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/partitions", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/topics/{topic}/partitions/{partition}", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/events", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/groups", Right.DESCRIBE_CLUSTER, hides=QUEUE),
    Sample("GET /v1/rebalance", Right.DESCRIBE_CLUSTER),
    Sample("GET /v1/configs", Right.DESCRIBE_CLUSTER),
    # Operators
    Sample("PUT /v1/brokers/{id}/demotion", Right.ALTER_CLUSTER),
    Sample("DELETE /v1/brokers/{id}/demotion", Right.ALTER_CLUSTER),
    Sample("PUT /v1/brokers/{id}/draining", Right.ALTER_CLUSTER),
    Sample("DELETE /v1/brokers/{id}/draining", Right.ALTER_CLUSTER),
    Sample("DELETE /v1/brokers/{id}", Right.ALTER_CLUSTER),
    Sample("PUT /v1/nodes/{id}/disk", Right.ALTER_CLUSTER),
    Sample("PUT /v1/nodes/{id}/feature-level", Right.ALTER_CLUSTER),
    Sample("PUT /v1/managers/{id}", Right.ALTER_CLUSTER),
    Sample("DELETE /v1/managers/{id}", Right.ALTER_CLUSTER),
    Sample("PATCH /v1/configs", Right.ALTER_CLUSTER, "set=log.retention.hours%3D200"),
    Sample("POST /v1/configs/confirm", Right.ALTER_CLUSTER),
    # Superusers
    Sample("PATCH /v1/configs", Right.SUPERUSER, "set=ssl.principal.mapping.rules%3DDEFAULT"),
    Sample("GET /v1/accounts", Right.SUPERUSER),
    Sample("POST /v1/accounts", Right.SUPERUSER, body={"Rules": {"add": [], "remove": []}}),
    Sample("PUT /v1/access", Right.SUPERUSER),
    Sample("DELETE /v1/access", Right.SUPERUSER),
    Sample("PUT /v1/superusers/{name}", Right.SUPERUSER),
    Sample("DELETE /v1/superusers/{name}", Right.SUPERUSER),
]

# The endpoint refuses these actions for everyone.
UNSUPPORTED_ACTIONS = {"AddPermission", "RemovePermission"}


def sqs_actions(queue: str, dead_letters: str, receipt: str, task: str) -> list[Action]:
    """Requests about a queue, its dead-letter queue, a message that was received from the queue, and a move task."""
    source = {"SourceArn": f"arn:aws:sqs:us-east-1:000000000000:{dead_letters}"}
    url = {"QueueUrl": queue}
    entry = {"Id": "1", "ReceiptHandle": receipt}
    policy = f'{{"deadLetterTargetArn": "arn:aws:sqs:us-east-1:000000000000:{dead_letters}", "maxReceiveCount": 1}}'

    return [
        # Queues
        Action("ListQueues", Right.LOGIN, {}, hides=SQS_QUEUE),
        Action("GetQueueUrl", Right.DESCRIBE_TOPICS, {"QueueName": queue}),
        Action("GetQueueAttributes", Right.DESCRIBE_TOPICS, url | {"AttributeNames": ["All"]}),
        Action("ListQueueTags", Right.DESCRIBE_TOPICS, url),
        Action("ListDeadLetterSourceQueues", Right.DESCRIBE_TOPICS, {"QueueUrl": dead_letters}),
        Action("CreateQueue", WORKER, {"QueueName": queue}),
        Action("CreateQueue", WORKER, {"QueueName": "new"}),
        Action("SetQueueAttributes", WORKER, url | {"Attributes": {"VisibilityTimeout": "5"}}),
        Action("SetQueueAttributes", Right.TOPICS, url | {"Attributes": {"MessageRetentionPeriod": "60"}}),
        Action("SetQueueAttributes", WORKER, url | {"Attributes": {"RedrivePolicy": policy}}),
        Action("TagQueue", Right.TOPICS, url | {"Tags": {"team": "other"}}),
        Action("UntagQueue", Right.TOPICS, url | {"TagKeys": ["team"]}),
        # Messages
        Action("SendMessage", Right.TOPICS, url | {"MessageBody": "text"}),
        Action("SendMessageBatch", Right.TOPICS, url | {"Entries": [{"Id": "1", "MessageBody": "text"}]}),
        Action("ReceiveMessage", WORKER, url),
        Action("ChangeMessageVisibility", WORKER, url | {"ReceiptHandle": receipt, "VisibilityTimeout": 0}),
        Action("ChangeMessageVisibilityBatch", WORKER, url | {"Entries": [entry | {"VisibilityTimeout": 0}]}),
        Action("DeleteMessage", WORKER, url | {"ReceiptHandle": receipt}),
        Action("DeleteMessageBatch", WORKER, url | {"Entries": [entry]}),
        # Move tasks
        Action("ListMessageMoveTasks", Right.DESCRIBE_TOPICS, source),
        Action("CancelMessageMoveTask", WORKER, {"TaskHandle": task}),
        Action("StartMessageMoveTask", WORKER, source),
        # A superuser runs the actions in this order, so these two come last.
        Action("PurgeQueue", WORKER, url),
        Action("DeleteQueue", WORKER, url),
    ]
