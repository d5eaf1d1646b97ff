"""The guide's configuration for HAProxy."""

import http.client
import json

import pytest

from system.sqs.clients import client
from system.sqs.steps import WITHIN, bodies, create, receive, send
from until import until

from .balancer import start_balancer

pytestmark = pytest.mark.long


def test_the_receive_of_a_stopped_worker_locks_no_job(nodes):
    address = start_balancer(nodes)
    sqs = client(f"http://{address}")
    url = create(sqs, "celery", VisibilityTimeout="1800")

    def waiting():
        return sum(node.metric('flotilla_queue_items{queue="http_waiting"}') for node in nodes.members.values())

    worker = http.client.HTTPConnection(address, timeout=WITHIN)
    request = {"QueueUrl": url, "WaitTimeSeconds": 20, "MaxNumberOfMessages": 10}
    headers = {"X-Amz-Target": "AmazonSQS.ReceiveMessage", "Content-Type": "application/x-amz-json-1.0"}
    worker.request("POST", "/", json.dumps(request), headers)
    until("the receive waits at a broker", lambda: waiting() == 1, WITHIN)

    worker.close()
    # The receive would end by itself only after its 20 seconds.
    until("the broker drops the receive", lambda: waiting() == 0, 15)

    tasks = [f"task-{number}" for number in range(5)]
    send(sqs, url, *tasks)
    messages = receive(sqs, url, len(tasks))
    assert bodies(messages) == tasks
    assert {message["Attributes"]["ApproximateReceiveCount"] for message in messages} == {"1"}
