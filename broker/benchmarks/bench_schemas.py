"""Measures a filter over the same million orders in JSON, Avro and Protobuf, as the console runs it."""

import json
import statistics
import subprocess
import time

from console.visitor import Api
from schemas.orders import record
from schemas.registry import Registry
from stage import Stage, binary
from system.harness.node import Node

RECORDS, NEEDLES = 1_000_000, 10
FILTER = "status = REFUNDED and total > 100"
AVRO = record(
    "Order",
    id="long",
    status={"type": "enum", "name": "Status", "symbols": ["PAID", "REFUNDED"]},
    total={"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
    at={"type": "long", "logicalType": "timestamp-millis"},
    to=["null", record("Customer", name="string", country="string")],
    items={"type": "array", "items": record("Item", sku="string", count="int")},
)
PROTOBUF = """syntax = "proto3"; import "google/protobuf/timestamp.proto";
message Order {
  int64 id = 1; Status status = 2; string total = 3; google.protobuf.Timestamp at = 4; Customer to = 5;
  repeated Item items = 6;
}
enum Status { PAID = 0; REFUNDED = 1; }
message Customer { string name = 1; string country = 2; }
message Item { string sku = 1; int32 count = 2; }"""


def order(number: int) -> str:
    status = "PAID" if number % (RECORDS // NEEDLES) else "REFUNDED"
    to, items = {"name": f"customer {number}", "country": "DE"}, [{"sku": f"sku-{number % 97}", "count": 2}] * 2
    fields = {"id": number, "status": status, "total": f"{101 + number % 900}.50", "at": "2026-03-01T14:30:00.125Z"}
    return json.dumps({**fields, "to": to, "items": items}, separators=(",", ":"))


def search(api: Api, topic: str) -> tuple[float, float]:
    """The seconds of the whole search, and of its longest step."""
    wanted: dict[str, object] = {"filter": FILTER, "fields": True}
    steps, found, scanned = [], 0, 0
    while wanted.get("next") != {}:
        begin = time.monotonic()
        response = api("POST", f"/topics/{topic}/search", **wanted)
        steps.append(time.monotonic() - begin)
        wanted["next"] = response["next"]
        found, scanned = found + len(response["messages"]), scanned + response["scanned"]
    assert (found, scanned) == (NEEDLES, RECORDS), (topic, found, scanned)
    return sum(steps), max(steps)


def measure(rounds: int) -> str:
    lines = "\n".join(map(order, range(RECORDS))).encode()
    with Stage("bench-schemas") as stage:
        registry = Registry(stage)
        node = Node(stage, "--schema-registry", registry.url).start()
        registry.start(node.bootstrap)
        registry.register("Avro", "AVRO", AVRO)
        registry.register("Protobuf", "PROTOBUF", PROTOBUF)
        topics = "JSON", "Avro", "Protobuf"
        for topic in topics:
            schema = ["--schema", topic, "--schema-registry", registry.url] * (topic != "JSON")
            produce = [binary("flotilla"), "produce", topic, *schema, "-b", node.bootstrap]
            subprocess.run(produce, input=lines, check=True, stdout=subprocess.DEVNULL)
        runs = [{topic: search(Api(node.ports["http"]), topic) for topic in topics} for _ in range(rounds)]
    rows = ["| records | seconds | times JSON | longest step |", "|---|---|---|---|"]
    for topic in topics:
        ratios = [run[topic][0] / run["JSON"][0] for run in runs]
        seconds, step = statistics.median(run[topic][0] for run in runs), max(run[topic][1] for run in runs)
        spread = f"{statistics.median(ratios):.2f} [{min(ratios):.2f}, {max(ratios):.2f}]"
        rows.append(f"| {topic} | {seconds:.1f} | {spread} | {step:.2f} s |")
    return "\n".join(rows)
