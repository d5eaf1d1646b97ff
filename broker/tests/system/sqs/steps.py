"""Steps that the tests of dead letters and of operators share."""

import json
from typing import Any

from until import until

WITHIN = 60
Message = dict[str, Any]


def create(sqs: Any, name: str, dead_letters: str | None = None, attempts: int = 1, **attributes: str) -> str:
    """Creates a queue, whose messages move to the queue `dead_letters` after `attempts` receives. Returns its URL."""
    if name.endswith(".fifo"):
        attributes["FifoQueue"] = "true"
    if dead_letters:
        policy = {"deadLetterTargetArn": arn(dead_letters), "maxReceiveCount": attempts}
        attributes["RedrivePolicy"] = json.dumps(policy)

    return str(sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"])


def arn(name: str) -> str:
    return f"arn:aws:sqs:us-east-1:000000000000:{name}"


def send(sqs: Any, url: str, *bodies: str) -> list[str]:
    """Returns the ids of the messages. In a FIFO queue, each body is its own group and deduplication id."""
    ids = []
    for body in bodies:
        fifo = {"MessageGroupId": body, "MessageDeduplicationId": body} if url.endswith(".fifo") else {}
        ids.append(sqs.send_message(QueueUrl=url, MessageBody=body, **fifo)["MessageId"])
    return ids


def receive(sqs: Any, url: str, count: int = 1, seconds: int = 600) -> list[Message]:
    """Waits for this many messages, with all their attributes."""
    messages: list[Message] = []

    def has_all() -> bool:
        response = sqs.receive_message(
            QueueUrl=url,
            MaxNumberOfMessages=min(10, count - len(messages)),
            VisibilityTimeout=seconds,
            WaitTimeSeconds=1,
            MessageSystemAttributeNames=["All"],
            MessageAttributeNames=["All"],
        )
        messages.extend(response.get("Messages", []))
        return len(messages) == count

    until(f"{url} delivers {count} messages", has_all, WITHIN)
    return messages


def release(sqs: Any, url: str, messages: list[Message]) -> None:
    for message in messages:
        sqs.change_message_visibility(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=0)


def fail(sqs: Any, url: str, count: int = 1) -> list[Message]:
    """Uses up one attempt of this many messages."""
    messages = receive(sqs, url, count)
    release(sqs, url, messages)
    return messages


def delete(sqs: Any, url: str, message: Message) -> None:
    sqs.delete_message(QueueUrl=url, ReceiptHandle=message["ReceiptHandle"])


def bodies(messages: list[Message]) -> list[str]:
    return sorted(message["Body"] for message in messages)
