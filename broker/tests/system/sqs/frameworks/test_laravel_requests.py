"""Replays the requests of Laravel's SQS driver with boto3. Debian packages Laravel, but not the AWS SDK for PHP."""

import json
import re
import time

import pytest

from system.sqs.clients import client, counts
from until import until

from . import guide
from .application import ATTEMPTS, DELAY, WITHIN, create_queues, wait_empty

pytestmark = pytest.mark.long


class Driver:
    """The methods of Laravel's SqsQueue and SqsJob, with the guide's settings."""

    def __init__(self, node):
        settings = dict(re.findall(r"'(\w+)' => '(.*)'", guide.settings("Laravel", "php", node.address("http"))))
        self.sqs = client(settings["endpoint"], (settings["key"], settings["secret"]))
        self.url = f"{settings['prefix']}/{settings['queue']}"

    def push(self, name, **options):
        # PHP's serialization puts null bytes around the names of protected properties, and JSON escapes them.
        body = json.dumps({"displayName": name, "data": {"command": 'O:3:"Job":1:{s:5:"\0*\0id";i:1;}'}})
        return self.sqs.send_message(QueueUrl=self.url, MessageBody=body, **options)["MessageId"]

    def later(self, name, delay):
        return self.push(name, DelaySeconds=delay)

    def pop(self):
        response = self.sqs.receive_message(QueueUrl=self.url, AttributeNames=["ApproximateReceiveCount"])
        return response["Messages"][0] if "Messages" in response else None

    def release(self, job, delay):
        self.sqs.change_message_visibility(
            QueueUrl=self.url, ReceiptHandle=job["ReceiptHandle"], VisibilityTimeout=delay
        )

    def delete(self, job):
        self.sqs.delete_message(QueueUrl=self.url, ReceiptHandle=job["ReceiptHandle"])

    def clear(self):
        self.sqs.purge_queue(QueueUrl=self.url)

    def expect(self, message_id, attempt):
        """Polls as `queue:work` does."""
        job = until("a job arrives", self.pop, WITHIN, every=0.2)
        assert (job["MessageId"], job["Attributes"]["ApproximateReceiveCount"]) == (message_id, str(attempt))
        return job


def test_jobs_on_a_queue_of_the_command(node, sqs):
    node.run("queue", "create", "jobs", "--lock", "2m", "--attempts", "unlimited")
    driver = Driver(node)
    # This job runs until the end, and no other request may receive it.
    long = driver.expect(driver.push("long"), attempt=1)

    driver.delete(driver.expect(driver.push("plain"), attempt=1))

    flaky = driver.push("flaky")
    driver.release(driver.expect(flaky, attempt=1), delay=0)
    job = driver.expect(flaky, attempt=2)
    released_at = time.time()
    driver.release(job, DELAY)
    driver.delete(driver.expect(flaky, attempt=3))
    assert time.time() >= released_at + DELAY

    sent_at = time.time()
    driver.delete(driver.expect(driver.later("delayed", DELAY), attempt=1))
    assert time.time() >= sent_at + DELAY

    driver.delete(long)
    wait_empty(sqs, "jobs")

    driver.push("cleared")
    until("the size is 1", lambda: counts(sqs, driver.url) == (1, 0, 0), WITHIN)
    driver.clear()
    wait_empty(sqs, "jobs")


def test_a_dead_letter(node, sqs):
    create_queues(sqs, timeout=120)
    driver = Driver(node)

    doomed = driver.push("doomed")
    for attempt in range(1, ATTEMPTS + 1):
        driver.release(driver.expect(doomed, attempt), delay=0)
    assert driver.pop() is None

    failed = sqs.get_queue_url(QueueName="failed")["QueueUrl"]
    [letter] = sqs.receive_message(QueueUrl=failed, WaitTimeSeconds=20)["Messages"]
    assert letter["MessageId"] == doomed
