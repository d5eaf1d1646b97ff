"""Records with a schema, and with an id that the registry lacks."""

from schemas.registry import Registry, framed
from single_node import SingleNode
from stage import Stage

from ..observer import Observer
from ..routes import Server


def play(observer: Observer) -> None:
    with Stage("decoding") as stage:
        node, registry = SingleNode(stage, "true"), Registry(stage)
        flags = ("--schema-registry", registry.url)
        node.process.argv += flags
        node.start()
        registry.start(node.bootstrap)
        # The fields of a record's own JSON would be recorded as names.
        for schema in registry.register("texts", "AVRO", "string"), 99:
            node.command("produce", "texts", "--partition=0", "--json-lines", _line(schema))
        fields = " ".join(f"{{0}}.decoded.{part}{end}" for part in ("key", "value") for end in ("_schema", "_error"))
        consume = ("texts", "--from-beginning", "--json", *flags, "-b", node.bootstrap)
        observer.command("broker consume", *consume, case="with schemas", filled=fields.format(""))
        filled = f"{fields.format('.messages[]')} .undecoded.reason"
        broker = Server("broker", node.ports["http"])
        observer.request(broker, "POST /topics/{topic}/search", b"{}", "with schemas", filled=filled, topic="texts")


def _line(schema: int) -> str:
    part = list(framed(schema, b"\2a"))
    return f'{{"key": {part}, "value": {part}}}'
