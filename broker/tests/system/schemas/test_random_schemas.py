"""Random schemas and values in all three formats pass through `consume | produce --schema` unchanged.

`E2E_SEED=N` repeats the choices of a run, and `E2E_SCHEMAS` (20) is the number of schemas of each kind.
"""

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient

from schemas.registry import Registry

from .commands import Commands
from .generated import pipes, protobuf_schemas


@pytest.mark.timeout(1200)
def test_random_records_match_confluents_serializers(stage, start_node, report):
    node = start_node()
    registry = Registry(stage)
    registry.start(node.bootstrap)

    flotilla = Commands(report, node.bootstrap, registry)
    pipes.play(flotilla, SchemaRegistryClient({"url": registry.url}), ("descriptor", *protobuf_schemas.STYLES))
