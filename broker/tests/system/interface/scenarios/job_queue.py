"""Leases, and the commands for share groups. It leaves the share group `workers` on the topic `jobs`."""

import json
from collections.abc import Callable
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
    named = ("group=workers", "topic=jobs", "partition=0", "offset=0", "delivery.count=1", "reason=r", "message=m")
    headers = "&".join(f"header=__dlq.errors.{header}" for header in named)
    for _ in range(3):
        request(f"POST /topics/{{topic}}/messages?partition=0&key=k&{headers}", b"text", topic="failed", status=201)
    letters = "GET /topics/{topic}/dead-letters?consumer=workers&max=1&partition=0&offset=0"
    request(letters, filled=".dead_letters[] .next.")
    group("redrive", "workers", "--dry-run", case="dry run", filled=".topics[].dead-letters[]")
    request("POST /topics/{topic}/redrive?consumer=workers&partition=0&offset=1&include_uncertain=true", case="single")
    discard = partial(request, "POST /topics/{topic}/discard?consumer=workers&partition=0&offset=2")
    discard()
    discard(case="already discarded", status=409)
    redrive()
    request("DELETE /groups/{group}", group="workers.redrive.jobs", case="redrive position")
    group("redrive", "workers", filled=".topics[]")
    group("reset-offsets", "spare", "--share", "--topic", "jobs", "--to", "earliest", filled=".partitions[]")
    group("delete-offsets", "spare", "--topic", "jobs", "--yes")
    group("delete", "spare", "--yes")
    _play_queue(observer, cluster)


def _play_queue(observer: Observer, cluster: Cluster) -> None:
    def queue(name: str, *arguments: object, **expected: Any) -> None:
        observer.command(f"broker queue {name}", "--json", "--bootstrap", cluster.kafka(1), *arguments, **expected)

    request = partial(observer.request, Server("broker", cluster.queue_port[1]), topic="mail")
    request("POST /queues", b'{"name": "mail"}', status=201)
    queue("create", "mail", filled=".settings.")
    queue("send", "mail", "a", "b", "c", "d", "e")
    queue("jobs", "mail", filled=".jobs[]")
    request("GET /topics/{topic}/jobs?consumer=mail&state=waiting&max=1", filled=".jobs[]")
    queue("cancel", "mail", "0:0")
    request("POST /topics/{topic}/cancel?consumer=mail&partition=0&offset=1")
    queue("work", "mail", "--count", 1, "--", "true")

    leased = json.loads(request("POST /topics/{topic}/leases?consumer=mail", filled=".messages[]"))
    postponed = json.dumps({"postpone": [leased["messages"][0]["receipt"]], "delay_ms": 1000}).encode()
    request(
        "POST /topics/{topic}/acks?consumer=mail&lease=1&wait_ms=1000", postponed, case="lease", filled=".messages[]"
    )

    request = partial(request, queue="mail")
    request("GET /queues", filled=".queues[]")
    request("GET /queues/{queue}")
    request("GET /groups/{group}", group="mail", case="queue")
    request("DELETE /queues/{queue}?dry_run=true", filled=".topics[]")
    request("GET /topics/{topic}/dead-letters?consumer=mail&key=ann", case="key")
    request("GET /topics/{topic}/dead-letters?consumer=mail&key_base64=YW5u", case="key in base64")
    request("GET /queues/{queue}/jobs/{job}", job="0:3")
    queue("show", "mail", "0:3")
    queue("retry", "mail", "--all")
    for action in ("retry?all=true", "pause", "resume"):
        request(f"POST /queues/{{queue}}/{action}")
    request("POST /leases?queues=mail&max=1&wait_ms=1000", filled=".messages[]")
    request("POST /queues/{queue}/purge")
    request("DELETE /groups/{group}?dry_run=true", group="mail", case="dry run")
    queue("describe", "mail")
    queue("list", filled=".queues[]")
    queue("redrive", "mail", filled=".topics[]")

    queue("pause", "mail")
    queue("resume", "mail")
    queue("purge", "mail", "--yes")
    queue("send", "mail", "f")
    queue("work", "mail", "--count", 1, "--reject-status", 1, "--", "false")
    queue("jobs", "mail", "--state", "failed", case="failed", filled=".jobs[]")
    queue("discard", "mail", "--all", "--yes")
    _play_deduplication(queue, request)
    queue("delete", "mail", "--yes")

    # This queue stays, because a key's metric appears only while jobs are blocked.
    request = partial(request, topic="orders")
    queue("create", "orders", "--ordered")
    queue("send", "orders", "--key", "ann", "--id", "order-1", "first", case="named")
    named = {"messages": [{"key": "ann", "id": "order-2", "value": "second"}]}
    request("POST /topics/{topic}/batch", json.dumps(named).encode(), case="named", status=201, filled=".results[]")
    queue("describe", "orders", case="ordered", filled=".keys[]")
    request("GET /topics/{topic}/jobs?consumer=orders&state=blocked", case="blocked", filled=".keys[]")

    request = partial(request, queue="orders")
    queue("retry", "orders", "0:1", case="blocked", filled=".not_ready[]")
    request("POST /queues/{queue}/retry?job=0:1", case="blocked", filled=".not_ready[]")
    queue("create", "orders", "--on-failure", "hold")
    queue("work", "orders", "--count", 1, "--reject-status", 1, "--", "false")
    queue("jobs", "orders", "--state", "failed", "--key", "ann", case="held", filled=".jobs[]")
    request("GET /topics/{topic}/jobs?consumer=orders&state=held&key=ann", case="held", filled=".jobs[] .keys[].first.")
    request("GET /topics/{topic}/jobs?consumer=orders&key_base64=YW5u", case="key", filled=".jobs[]")
    queue("send", "orders", "--key", "bob", "first")
    queue("cancel", "orders", "--key", "bob", case="key")
    queue("send", "orders", "--key", "bob", "second")
    request("POST /topics/{topic}/cancel?consumer=orders&key=bob", case="key")
    request("POST /topics/{topic}/cancel?consumer=orders&key_base64=Ym9i", case="no jobs")
    queue("retry", "orders", "0:0")


def _play_deduplication(queue: Callable[..., None], request: Callable[..., str]) -> None:
    send = partial(queue, "send", "mail", "--id", "visit-7", "remind")
    send("--delay", "1h", case="scheduled")
    send("--delay", "2h", case="repeated")
    send("--delay", "2h", "--replace", case="replacement")
    queue("show", "mail", "--id", "visit-7", case="by id")
    request("GET /queues/{queue}/jobs?id=visit-7")

    def batch(case: str, status: int, **fields: object) -> None:
        body = {"messages": [{"id": "visit-7", "value": "remind", "delay_ms": 600_000, **fields}]}
        request("POST /topics/{topic}/batch", json.dumps(body).encode(), case=case, status=status, filled=".results[]")

    batch("repeated", 201)
    batch("conflicting", 409, value="other")
    batch("replacement", 201, replace=True)
    request("POST /topics/{topic}/messages?replace=true", b"remind", case="replacement without an id", status=400)
    queue("cancel", "mail", "--id", "visit-7", case="by id")
    request("POST /topics/{topic}/cancel?consumer=mail&id=other", case="unknown id", status=404)
