"""The commands and the search work with a real schema registry."""

from confluent_kafka.schema_registry import SchemaRegistryClient

from console.visitor import Api
from report import Report
from schemas import apicurio, commands, orders
from schemas.generated import pipes
from single_node import SingleNode
from stage import Stage

TITLE = "Apicurio Registry: references, random schemas in all three formats, and a search"
SECONDS = 1200


def play(stage: Stage, report: Report) -> None:
    jar = apicurio.install()
    if not jar:
        report.skip("java or mvn is missing")
        return

    registry = apicurio.Apicurio(stage, jar)
    node = SingleNode(stage, "true")
    node.process.argv += ["--schema-registry", registry.url]
    node.start()
    registry.start(node.bootstrap)

    flotilla = commands.Commands(report, node.bootstrap, registry)
    client = SchemaRegistryClient({"url": registry.url})
    for make in orders.avro, orders.json_schema:
        commands.both_ways(flotilla, make(registry, client))
    flotilla.check_refused("an unknown subject", "has no subject 'none'", "produce", "typo", "--schema=none", "{}")

    found = Api(node.ports["http"])("POST", "/topics/avro/search", filter="status = PAID and total < 0", fields=True)
    report.check("a filter sees the fields of Avro records", len(found["messages"]) == 2, found)

    pipes.play(flotilla, client, ("source",))
