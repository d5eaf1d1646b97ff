"""Records with a schema, and with an id or a GUID that the registry lacks."""

import json

from schemas.registry import Registry, framed
from stage import Stage
from system.harness.node import Node

from ..observer import Observer
from ..routes import Server

# In a line with an offset, a list stands for bytes.
READ = {"key": "a", "value": "b", "offset": 0}


def play(observer: Observer) -> None:
    with Stage("decoding") as stage:
        registry = Registry(stage)
        flags = ("--schema-registry", registry.url)
        node = Node(stage, *flags).start()
        registry.start(node.bootstrap)
        # The fields of a record's own JSON would be recorded as names.
        for schema in registry.register("texts", "AVRO", "string"), 99:
            node.run("produce", "texts", "--partition=0", "--json-lines", _line(schema))
        headers = {f"__{part}_schema_id": [1, *bytes(16)] for part in ("key", "value")}
        node.run("produce", "texts", "--partition=0", "--json-lines", json.dumps({**READ, "headers": headers}))
        ends = ("_schema", "_schema_guid", "_error")
        fields = " ".join(f"{{0}}.decoded.{part}{end}" for part in ("key", "value") for end in ends)
        consume = ("texts", "--from-beginning", "--json", *flags, "-b", node.bootstrap)
        observer.command("broker consume", *consume, case="with schemas", filled=fields.format(""))
        filled = f"{fields.format('.messages[]')} .undecoded.reason"
        broker = Server("broker", node.ports["http"])
        observer.request(broker, "POST /topics/{topic}/search", b"{}", "with schemas", filled=filled, topic="texts")


def _line(schema: int) -> str:
    part = list(framed(schema, b"\2a"))
    return json.dumps({**READ, "key": part, "value": part})
