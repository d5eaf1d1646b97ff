"""Leases, and the commands for share groups. It leaves the share group `workers` on the topic `jobs`."""

import json
from functools import partial
from typing import Any

from cluster import Cluster

from ..observer import Observer
from ..routes import Server


def play(observer: Observer, cluster: Cluster) -> None:
    def group(name: str, *arguments: object, **expected: Any) -> str:
        at = ("--json", "--bootstrap", cluster.kafka(1))
        return observer.command(f"broker group {name}", *arguments, *at, **expected)

    request = partial(observer.request, Server("broker", cluster.queue_port[1]), topic="jobs", group="workers")
    request("POST /topics", b'{"name": "jobs", "partitions": 1}', status=201)
    request("POST /topics/{topic}/messages?key=k&header=h=1", b"text", status=201)
    request("POST /topics/{topic}/messages?key=%FF&header=h=%FF", b"\xff", status=201)
    shared = {"topic": "jobs", "consumer": "workers", "shared": True, "start": "earliest", "lock_ms": 60_000}
    request("POST /consumers", json.dumps(shared).encode(), case="shared", status=201)
    lease = "POST /topics/{topic}/leases?consumer="
    leased = json.loads(request(f"{lease}workers&max=2&wait_ms=1000", filled=".messages[].value_base64"))
    request(f"{lease}other", case="not registered", status=404)
    first, second = ([message["receipt"]] for message in leased["messages"])
    acks = partial(request, "POST /topics/{topic}/acks?consumer=workers")
    acks(json.dumps({"renew": first, "release": second}).encode(), filled=".results.")
    acks(json.dumps({"accept": first, "reject": second}).encode(), case="lost", status=409)
    acks(b'{"accept": ["none"]}', case="invalid", status=400)

    request("PATCH /groups/{group}", b'{"configs": {"share.record.lock.duration.ms": "45s"}}')
    request("GET /groups", filled=".groups[].records.")
    request("GET /groups/{group}", filled=".partitions[].records. .configs[]")
    group("alter", "workers", "--config", "share.delivery.count.limit=3", "--reset", "share.record.lock.duration.ms")
    group("configs", "workers", filled=".configs[]")
    group("describe", "workers", case="share group", filled=".partitions[].records.")
    group("list", filled=".[].records.")
    redrive = partial(request, "POST /topics/{topic}/redrive?consumer=workers&max=10&to=jobs&force=true")
    redrive(case="no dead-letter topic", status=409)
    request("POST /topics", b'{"name": "failed", "configs": {"errors.deadletterqueue.group.enable": true}}', status=201)
    group("alter", "workers", "--config", "errors.deadletterqueue.topic.name=failed")
    redrive()
    group("redrive", "workers", filled=".topics[]")
    group("reset-offsets", "spare", "--share", "--topic", "jobs", "--to", "earliest", filled=".partitions[]")
    group("delete-offsets", "spare", "--topic", "jobs", "--yes")
    group("delete", "spare", "--yes")
