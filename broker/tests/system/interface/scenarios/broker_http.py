"""The HTTP API of a broker. It leaves the topic `lines` with two records, and the consumer group `reader`."""

import json
from collections.abc import Callable
from functools import partial

from cluster import Cluster

from ..observer import Observer
from ..routes import Server

Request = Callable[..., str]


def play(observer: Observer, cluster: Cluster) -> None:
    request = partial(observer.request, Server("broker", cluster.queue_port[1]), topic="lines")
    for path in ("/", "/healthz", "/readyz", "/openapi.yaml"):
        request(f"GET {path}")
    request("POST /topics", b'{"name": "lines", "partitions": 1, "replicas": 3}', status=201)
    request("POST /topics", b'{"name": "lines"}', case="exists", status=409)
    request("POST /topics", b"{", case="invalid", status=400)
    request("GET /topics", filled=".topics[]")
    request("POST /producers", status=201)
    request("POST /topics/{topic}/messages?key=k&header=twice=1&header=twice=2", b"text", status=201)
    request("POST /topics/{topic}/messages?key=%FF&header=binary=%FF", b"\xff", status=201)
    request("POST /consumers", b'{"topic": "lines", "consumer": "reader"}', status=201)
    request("GET /topics/{topic}/messages?consumer=reader", filled=".messages[].value_base64")
    request("GET /topics/{topic}/messages?consumer=other", case="not registered", status=404)
    request("GET /topics/{topic}/size?consumer=reader")
    for route in ("messages", "size"):
        request(f"GET /topics/{{topic}}/{route}?consumer=reader&isolation=read_uncommitted")
    _search(request)
    _groups(request)
    _access(request)
    request("GET /brokers", filled=".brokers[].topics.")
    request("GET /brokers/{id}", id=2, filled=".configs[]")
    request("GET /brokers/{id}", id=9, case="unknown", status=404)
    request("GET /topics?details=true", filled=".topics[].records")
    _topic(partial(request, topic="brief"))


def _search(request: Request) -> None:
    search = partial(request, "POST /topics/{topic}/search")
    first = json.loads(search(b'{"from": "1h", "partition": 0, "max": 1}', filled=".messages[] .next."))
    search(json.dumps({"next": first["next"], "follow": True}).encode(), filled=".messages[].value_base64")
    search(b'{"filter": "status = PAID", "fields": true}', filled=".understood")
    search(b'{"max": 0}', case="invalid", status=400)


def _groups(request: Request) -> None:
    request("GET /groups", filled=".groups[].topics.")
    request("GET /groups?contains=READ", filled=".groups[]")
    request = partial(request, group="brief")
    request("POST /groups/{group}/offsets", b'{"to": "earliest", "topic": "lines"}', filled=".partitions[]")
    request("POST /groups/{group}/offsets", b'{"shift_by": 1, "topic": "lines", "partition": 0, "dry_run": true}')
    request("GET /groups/{group}", filled=".partitions[]")
    request("DELETE /groups/{group}")
    for method in ("GET", "DELETE"):
        request(f"{method} /groups/{{group}}", case="unknown", status=404)


def _access(request: Request) -> None:
    request = partial(request, name="brief")
    request("PUT /users/{name}", b'{"password": "only for this test"}')
    request("GET /users", filled=".users[]")
    key = json.loads(request("POST /access-keys", b'{"user": "brief"}', status=201))["access_key_id"]
    request("POST /access-keys", b'{"user": "absent"}', case="unknown", status=404)
    request("GET /access-keys", filled=".access_keys[]")
    request("DELETE /access-keys/{key}", key=key)
    request("DELETE /access-keys/{key}", key=key, case="unknown", status=404)
    acl = {"user": "brief", "effect": "allow", "operation": "read", "resource": "topic", "name": "lines"}
    request("PATCH /acls", json.dumps({"add": [acl]}).encode())
    listed = json.loads(request("GET /acls", filled=".acls[]"))
    request("PATCH /acls", json.dumps({"remove": listed["acls"]}).encode())
    request("DELETE /users/{name}")
    request("DELETE /users/{name}", case="unknown", status=404)


def _topic(request: Request) -> None:
    request("POST /topics", b'{"name": "brief", "partitions": 1, "configs": {"retention.ms": "7d"}}', status=201)
    request("PATCH /topics/{topic}", b'{"partitions": 2}')
    request("PATCH /topics/{topic}", b'{"configs": {"retention.ms": null, "max.message.bytes": 1000}}')
    request("PATCH /topics/{topic}", b'{"configs": {"retention.ms": "1h"}, "dry_run": true}')
    request("POST /topics/{topic}/messages", bytes(2000), case="too large", status=413)
    batch = partial(request, "POST /topics/{topic}/batch")
    batch(b'{"messages": [{"key": "k", "value": "v", "headers": [{"key": "h"}]}]}', status=201, filled=".results[]")
    batch(b'{"messages": [{"key": "k", "value": "v", "timestamp_ms": 9000000000000}]}', case="refused", status=400)
    request("GET /topics/{topic}", filled=".partitions[] .configs[]")
    request("DELETE /topics/{topic}")
    for method in ("GET", "DELETE"):
        request(f"{method} /topics/{{topic}}", case="unknown", status=404)
