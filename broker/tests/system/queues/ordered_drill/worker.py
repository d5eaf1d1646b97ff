"""Usage: worker.py librdkafka|http NAME ADDRESSES QUEUE. A job is `KEY NUMBER SECONDS FAILURES`."""

import http.client
import json
import random
import sys
import time
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

kind, name, addresses, queue = sys.argv[1:]


def perform(job: str, delivery: int) -> bool:
    key, number, seconds, failures = job.split()
    is_done = delivery > int(failures)
    with open("notes", "ab", buffering=0) as notes:
        notes.write(f"start {name} {key} {number}\n".encode())
        time.sleep(float(seconds))
        notes.write(f"{'done' if is_done else 'failed'} {name} {key} {number}\n".encode())
    return is_done


def post(path: str, body: object = None) -> Any:
    while True:
        connection = http.client.HTTPConnection(random.choice(addresses.split(",")), timeout=60)
        try:
            connection.request("POST", f"/topics/{queue}/{path}", body and json.dumps(body))
            response = connection.getresponse()
            if response.status < 500:
                return json.loads(response.read())
        except (OSError, http.client.HTTPException) as error:
            print(error, flush=True)
        finally:
            connection.close()
        time.sleep(0.05)


def over_http() -> None:
    while True:
        for job in post(f"leases?consumer={queue}&wait_ms=1000")["messages"]:
            verdict = "accept" if perform(job["value"], job["deliveries"]) else "release"
            print(post(f"acks?consumer={queue}", {verdict: [job["receipt"]]}), flush=True)


def with_librdkafka() -> None:
    consumer = ShareConsumer(
        {"bootstrap.servers": addresses, "group.id": queue, "share.acknowledgement.mode": "explicit"}
    )
    consumer.subscribe([queue])
    while True:
        try:
            for job in consumer.poll(1.0):
                is_done = perform(job.value().decode(), job.delivery_count())
                consumer.acknowledge(job, AcknowledgeType.ACCEPT if is_done else AcknowledgeType.RELEASE)
            consumer.commit_sync()
        except KafkaException as error:
            print(error, flush=True)


if kind == "http":
    over_http()
else:
    with_librdkafka()
