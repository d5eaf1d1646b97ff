"""The application for a boto3 that sends forms. ENDPOINT is the broker's URL."""

import os
import sys
import time
from typing import Any

import boto3

# XML must escape these characters, and a parser turns a literal carriage return into a line feed.
ATTRIBUTES = {
    "note": {"DataType": "String", "StringValue": "<a & 'b'>\r\n\u00e9\U0001f6a2"},
    "bytes": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
}


def note(event: str, job: str) -> None:
    print(f"{event} {job} at {time.time_ns() // 1_000_000}", flush=True)


def perform(message: Any) -> None:
    job = message.body
    note("started", job)
    assert message.message_attributes == ATTRIBUTES, message.message_attributes

    if job == "doomed" or (job == "flaky" and message.attributes["ApproximateReceiveCount"] == "1"):
        message.change_visibility(VisibilityTimeout=1)
        return
    if job == "long":
        message.change_visibility(VisibilityTimeout=600)
        time.sleep(35)

    message.delete()
    note("finished", job)


def work(queue: Any) -> None:
    options = {"AttributeNames": ["All"], "MessageAttributeNames": ["All"], "VisibilityTimeout": 20}
    while True:
        for message in queue.receive_messages(WaitTimeSeconds=20, **options):
            perform(message)


def send(queue: Any, jobs: list[str]) -> None:
    entries = []
    for job in jobs:
        note("sending", job)
        delay = 3 if job == "delayed" else 0
        entries.append({"Id": job, "MessageBody": job, "DelaySeconds": delay, "MessageAttributes": ATTRIBUTES})

    response = queue.send_messages(Entries=entries)
    assert len(response["Successful"]) == len(jobs), response


def main() -> None:
    sqs = boto3.resource("sqs", endpoint_url=os.environ["ENDPOINT"])
    assert sqs.meta.client.meta.service_model.protocol == "query"
    queue = sqs.get_queue_by_name(QueueName="jobs")

    if sys.argv[1] == "work":
        work(queue)
    else:
        send(queue, sys.argv[2:])


main()
