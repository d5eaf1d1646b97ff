"""The bodies of one client's requests take no memory that another client needs."""

import http.client
import json
import re
from concurrent.futures import ThreadPoolExecutor

from system.security.https import HttpsClient, require_logins
from until import until

from .clients import client, refused
from .signing import Signer, create_key

MEGABYTE = 1_000_000


def held_bytes(page, pool):
    return float(re.search(rf'^flotilla_queue_bytes{{queue="{pool}"}} (\S+)', page, re.MULTILINE)[1])


def test_users_over_their_quotas_hold_no_memory_of_the_others(start_nodes):
    nodes = start_nodes(1, "--memory", "256MiB", with_tls=True)
    offenders = [f"offender-{number}" for number in range(4)]
    signers = {user: Signer(nodes, create_key(nodes, user)) for user in ("root", *offenders)}
    for user in offenders:
        nodes.run("acl", "allow", user, "write", "--topic", "jobs")
        nodes.run("quota", "set", user, "--write", "1k")
    require_logins(nodes)
    signers["root"].call("CreateQueue", {"QueueName": "jobs"})
    send = ("SendMessage", {"QueueUrl": "jobs", "MessageBody": "x" * MEGABYTE})
    monitor = HttpsClient(nodes)

    def held(pool):
        return held_bytes(monitor.send("GET", "/metrics")[1], pool)

    with ThreadPoolExecutor(8) as threads:
        waiting = [threads.submit(signers[user].send, *send) for user in offenders * 2]
        until("the offenders have filled their pool", lambda: held("http_throttled_bodies") >= 2 * MEGABYTE, 20)
        assert held("http_bodies") == 0

        signers["root"].call(*send)
        assert not any(request.done() for request in waiting)
        nodes[1].process.kill()


def test_a_waiting_receive_holds_no_memory_for_its_body(start_node):
    node = start_node()
    client(node).create_queue(QueueName="jobs")
    small = json.dumps({"QueueUrl": "jobs", "WaitTimeSeconds": 20}).encode()
    padded = small + b" " * MEGABYTE

    connections = []
    for body in (iter([small]), iter([padded]), padded):
        connections.append(http.client.HTTPConnection(node.address("http"), timeout=60))
        connections[-1].request("POST", "/", body, {"X-Amz-Target": "AmazonSQS.ReceiveMessage"})

    until("all receives wait", lambda: node.metric('flotilla_limit_used{limit="http_waiting"}') == 3, 15)
    assert node.metric('flotilla_queue_bytes{queue="http_bodies"}') == 0
    for connection in connections:
        connection.close()


def test_the_length_of_an_attribute_is_checked_before_its_content(start_node):
    sqs = client(start_node())

    for name in ("Policy", "RedriveAllowPolicy"):
        sqs.create_queue(QueueName="jobs", Attributes={name: "{" + " " * 8190 + "}"})
        with refused("InvalidAttributeValue") as refusal:
            sqs.create_queue(QueueName="jobs", Attributes={name: "{" + " " * 8191 + "}"})
        refusal.match("at most 8192 bytes")
