"""The commands and the search work with a real schema registry."""

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient

from console.visitor import Api
from schemas import orders

from . import apicurio, commands
from .generated import pipes


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1200)
def test_schemas_work_with_apicurio_registry(stage, start_node, report):
    jar = apicurio.install()

    registry = apicurio.Apicurio(stage, jar)
    node = start_node("--schema-registry", registry.url)
    registry.start(node.bootstrap)

    flotilla = commands.Commands(report, node.bootstrap, registry)
    client = SchemaRegistryClient({"url": registry.url})
    for make in orders.avro, orders.json_schema:
        commands.both_ways(flotilla, make(registry, client))
    flotilla.check_refused("an unknown subject", "has no subject 'none'", "produce", "typo", "--schema=none", "{}")

    found = Api(node.ports["http"])("POST", "/topics/avro/search", filter="status = PAID and total < 0", fields=True)
    report.check("a filter sees the fields of Avro records", len(found["messages"]) == 2, found)

    pipes.play(flotilla, client, ("source",))
