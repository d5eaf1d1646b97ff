"""Loads with few workers that use boto3: batches from a FIFO queue, and a queue with a rate."""

import threading
import time
import uuid
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from botocore.exceptions import ClientError

from system.harness.node import Node
from system.sqs import clients

BATCH = 10
FIFO_MESSAGES = 2_000
# The jobs a second of the queue with a rate, its workers, and the seconds in which they count their jobs.
RATE = 100
WORKERS = 8
WINDOW = 10
# The seconds before and after the window in which the workers already run.
MARGIN = 1


def fifo_rate(node: Node, groups: int) -> float:
    """The messages a second with which one worker drains a new FIFO queue, whose groups alternate."""
    sqs = clients.client(node)
    attributes = {"FifoQueue": "true", "ContentBasedDeduplication": "true"}
    url = sqs.create_queue(QueueName=f"{uuid.uuid4()}.fifo", Attributes=attributes)["QueueUrl"]
    for first in range(0, FIFO_MESSAGES, BATCH):
        entries = [
            {"Id": f"{at}", "MessageBody": f"{at:0100}", "MessageGroupId": f"{at % groups}"}
            for at in range(first, first + BATCH)
        ]
        sqs.send_message_batch(QueueUrl=url, Entries=entries)

    begun = time.monotonic()
    left = FIFO_MESSAGES
    while left > 0:
        messages = _receive(sqs, url)
        if not messages:
            raise RuntimeError(f"a FIFO queue withholds its last {left} messages")
        _delete(sqs, url, messages)
        left -= len(messages)
    return FIFO_MESSAGES / (time.monotonic() - begun)


def limited_rate(gateways: Sequence[Node], queue: str, halfway: Callable[[], object]) -> float:
    """The jobs a second that workers get during the window, in whose middle `halfway` is called."""
    arrivals: list[float] = []
    has_ended = threading.Event()

    def work(sqs: Any) -> None:
        while not has_ended.is_set():
            messages = _receive(sqs, queue)
            arrivals.extend([time.monotonic()] * len(messages))
            # A delete fails if an election takes long.
            with suppress(ClientError):
                _delete(sqs, queue, messages)

    connected = [clients.client(gateways[number % len(gateways)]) for number in range(WORKERS)]
    with ThreadPoolExecutor(WORKERS) as pool:
        workers = [pool.submit(work, sqs) for sqs in connected]
        begun = time.monotonic() + MARGIN
        try:
            time.sleep(MARGIN + WINDOW / 2)
            halfway()
            time.sleep(WINDOW / 2 + MARGIN)
        finally:
            has_ended.set()

    for worker in workers:
        worker.result()
    return sum(begun <= at < begun + WINDOW for at in arrivals) / WINDOW


def _receive(sqs: Any, url: str) -> list[dict[str, Any]]:
    response = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=BATCH, WaitTimeSeconds=5)
    return list(response.get("Messages", []))


def _delete(sqs: Any, url: str, messages: Sequence[dict[str, Any]]) -> None:
    entries = [{"Id": f"{at}", "ReceiptHandle": message["ReceiptHandle"]} for at, message in enumerate(messages)]
    if entries:
        sqs.delete_message_batch(QueueUrl=url, Entries=entries)
