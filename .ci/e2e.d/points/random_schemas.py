"""Random schemas and values in all three formats pass through `consume | produce --schema` unchanged.

`E2E_SEED=N` repeats the choices of a run, and `E2E_SCHEMAS` (20) is the number of schemas of each kind.
"""

from confluent_kafka.schema_registry import SchemaRegistryClient

from report import Report
from schemas.commands import Commands
from schemas.generated import pipes, protobuf_schemas
from schemas.registry import Registry
from single_node import SingleNode
from stage import Stage

TITLE = "random Avro, Protobuf and JSON Schema records, in both directions against Confluent's serializers"
SECONDS = 1200


def play(stage: Stage, report: Report) -> None:
    node = SingleNode(stage, "true")
    node.start()
    registry = Registry(stage)
    registry.start(node.bootstrap)

    flotilla = Commands(report, node.bootstrap, registry)
    pipes.play(flotilla, SchemaRegistryClient({"url": registry.url}), ("descriptor", *protobuf_schemas.STYLES))
