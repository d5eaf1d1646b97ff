"""A node in place of an SQS emulator: the queues of its settings, and protections that have no effect."""

import json

import pytest

from stage import binary, http_get, run
from system.harness.node import Node, latest_log
from until import until

from .clients import client, refused
from .steps import WITHIN, arn, bodies, create, fail, receive, send

POLICY = json.dumps({"Version": "2012-10-17", "Statement": [{"Sid": "all", "Effect": "Deny", "Action": "sqs:*"}]})
PROTECTIONS = {
    "KmsDataKeyReusePeriodSeconds": "600",
    "KmsMasterKeyId": "alias/aws/sqs",
    "Policy": POLICY,
    "RedriveAllowPolicy": '{"redrivePermission": "denyAll"}',
    "SqsManagedSseEnabled": "true",
}


def _attributes(sqs, queue, *names):
    return sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=list(names)).get("Attributes", {})


def _queues(sqs):
    return [url.rsplit("/", 1)[1] for url in sqs.list_queues().get("QueueUrls", [])]


def test_the_declared_queues_exist_in_any_order_and_a_restart_keeps_their_messages(stage):
    cycle = json.dumps({"deadLetterTargetArn": arn("a"), "maxReceiveCount": 7})
    queues = ["--queue", "a:DeadLetterQueue=b:MaxReceiveCount=1", "--queue", f"b:RedrivePolicy={cycle},c.fifo"]
    node = Node(stage).start(*queues)
    sqs = client(node)

    assert _queues(sqs) == ["a", "b", "c.fifo"]
    assert _attributes(sqs, "b", "RedrivePolicy") == {"RedrivePolicy": cycle}
    assert node.json("queue", "describe", "c.fifo")["ordered"]
    send(sqs, "a", "failing")
    fail(sqs, "a")

    node.restart(*queues)
    assert bodies(receive(client(node), "b")) == ["failing"]

    node.restart("--queue", "a:visibilitytimeout=5")
    attributes = _attributes(client(node), "a", "VisibilityTimeout", "RedrivePolicy")
    assert attributes["VisibilityTimeout"] == "5" and arn("b") in attributes["RedrivePolicy"]


def test_a_bad_declaration_names_its_cause_and_creates_nothing(stage):
    node = Node(stage).start()
    node.run("topic", "create", "events")
    node.run("cluster", "config", "set", "group.share.max.record.lock.duration.ms=60000")
    node.stop()

    refused_by_cluster = {
        "events": "a topic of that name is not a queue",
        "z:VisibilityTimeout=61": "group.share.max.record.lock.duration.ms",
    }
    for queue, cause in [
        ("z:DelaySeconds=901", "0 to 900"),
        ("z:VisibilityTimeot=5", "The closest is VisibilityTimeout"),
        ("z:DeadLetterQueue=absent", "'absent' is not declared"),
        ("z:DeadLetterQueue=z", "its own dead-letter queue"),
        ("z.fifo:DeadLetterQueue=a", "both end in .fifo"),
        ("z:DeadLetterQueue=a:MaxReceiveCount=0", "from 1 to 1000"),
        ("z:MaxReceiveCount=3", "needs the attribute DeadLetterQueue"),
        ("z:FifoQueue=true", "ends in .fifo"),
        ("z:SqsManagedSseEnabled=true", "does not encrypt"),
        ("z.z", "alphanumeric"),
        ("a", "declared twice"),
        *refused_by_cluster.items(),
    ]:
        node.launch("--queues", f"a,{queue}")
        node.process.expect_exit(1 if queue in refused_by_cluster else 2)
        until("the node exits", lambda: not node.process.alive, WITHIN)
        assert cause in node.process.log_since().splitlines()[-1], queue

    assert _queues(client(node.start())) == []


def test_a_production_node_refuses_protections_in_words_that_terraform_does_not_retry(node, sqs):
    url = create(sqs, "mail")
    for name, value in PROTECTIONS.items():
        with refused("InvalidAttributeValue") as caught:
            sqs.set_queue_attributes(QueueUrl=url, Attributes={name: value})
        assert name in str(caught.value) and "Invalid value for the parameter Policy" not in str(caught.value)

    with refused("AWS.SimpleQueueService.UnsupportedOperation"):
        sqs.add_permission(QueueUrl=url, Label="a", AWSAccountIds=["1"], Actions=["*"])
    assert http_get(f"{node.url()}/_localstack/health")[0] == 404


@pytest.mark.parametrize("command", [["serve"], ["dev", "--brokers=1"]], ids=["serve", "dev"])
def test_an_ephemeral_node_stores_protections_without_effect(stage, command):
    argv = [binary("flotilla"), *command, "--ephemeral", "--queue", "declared:SqsManagedSseEnabled=true"]
    node = stage.process("node", argv, env={"TMPDIR": str(stage.dir)}).start()
    printed = until("the node is ready", lambda: [it for it in latest_log(node).split("\n") if it[:1] == "{"], WITHIN)
    sqs = client(json.loads(printed[0])["gateway"])

    url = create(sqs, "mail", **PROTECTIONS)
    assert create(sqs, "mail", **PROTECTIONS) == url and _attributes(sqs, url, *PROTECTIONS) == PROTECTIONS
    assert _attributes(sqs, "declared", *PROTECTIONS) == {"SqsManagedSseEnabled": "true"}
    send(sqs, create(sqs, "source", "mail"), "denied")
    fail(sqs, "source")
    assert bodies(receive(sqs, url)) == ["denied"]

    sqs.add_permission(QueueUrl=url, Label="send", AWSAccountIds=["1", "2"], Actions=["SendMessage"])
    sqs.remove_permission(QueueUrl=url, Label="all")
    (statement,) = json.loads(_attributes(sqs, url, "Policy")["Policy"])["Statement"]
    assert (statement["Sid"], statement["Action"], len(statement["Principal"]["AWS"])) == ("send", "SQS:SendMessage", 2)
    with refused("InvalidParameterValue"):
        sqs.remove_permission(QueueUrl=url, Label="all")
    with refused("InvalidAttributeValue"):
        sqs.set_queue_attributes(QueueUrl=url, Attributes={"Policy": "["})

    sqs.set_queue_attributes(QueueUrl=url, Attributes=dict.fromkeys(PROTECTIONS, ""))
    assert _attributes(sqs, url, *PROTECTIONS) == {"SqsManagedSseEnabled": "false"}
    assert latest_log(node).count("without effect") == 1


def test_a_bad_file_of_elasticmq_is_refused_with_its_cause(stage):
    file = stage.dir / "elasticmq.conf"
    for text, cause in [("queues {\n  a {", "2:"), ("queues.a.delay = 16 minutes", "0 to 900")]:
        file.write_text(text)
        check = run([binary("flotilla"), "config", "check", "--elasticmq-conf", file])
        assert check.returncode == 2 and cause in check.stderr
