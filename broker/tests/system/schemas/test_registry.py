"""A team writes Avro, Protobuf and JSON Schema records, with a registry that keeps its schemas in Flotilla."""

import json
import os

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient

from browser import Browser
from console.visitor import Visitor
from dev_cluster import Broken
from schemas import orders
from schemas.registry import WITHIN, Registry, framed
from stage import run
from system.console import schemas as console
from until import until

from . import commands


@pytest.mark.timeout(600)
def test_serializers_commands_and_the_console_share_a_registry(stage, report):
    registry = Registry(stage)
    dev = Broken(stage, report, "dev", "--schema-registry", registry.url, "--data", stage.dir / "data").start()
    registry.start(dev.bootstrap)
    flotilla, client = commands.Commands(report, dev.bootstrap, registry), SchemaRegistryClient({"url": registry.url})
    formats = avro, _, protobuf = [
        make(registry, client) for make in (orders.avro, orders.json_schema, orders.protobuf)
    ]
    for form in formats:
        commands.both_ways(flotilla, form)
    commands.protobuf_as_text(flotilla, protobuf)
    commands.keys_and_pipes(flotilla, avro)
    commands.failures(flotilla)
    commands.unchecked_pattern(flotilla)
    commands.behind_a_proxy(flotilla, stage, avro)
    visitor = Visitor(Browser(stage), report, f"http://127.0.0.1:{dev.base + 9}")
    console.play(visitor, flotilla, formats)
    if "E2E_KARAPACE" not in os.environ:
        console.markup_in_a_reason(visitor, flotilla)
        for form in formats:
            commands.id_in_a_header(flotilla, form)
    _registry_away(visitor, flotilla, registry)
    visitor.check_no_complaints()
    visitor.browser.open("about:blank")
    _failover_and_restart(dev, flotilla, registry)
    for form in formats:
        flotilla.check_shown(f"so is that of {form.topic}", form.topic, [form.shown] * 2)
    dev.interrupt()


def _registry_away(visitor, flotilla, registry):
    value = framed(registry.register("unseen-value", "AVRO", orders.record("Unseen", is_seen="boolean")), b"\1")
    flotilla.send("unseen", value)
    registry.process.kill()
    away = f"schema registry is unavailable: {registry.url}: Connection refused"
    done = flotilla("consume", "unseen", "--from-beginning")
    is_told = done.stdout == value + b"\n" and away in done.stderr.decode()
    visitor.report.check("without the registry, consume prints the bytes and the reason", is_told, done.stderr)
    console.check_reason(visitor, "unseen", away)
    visitor.visit("#/topics/straws")
    visitor.sees("a known schema's records all the same", lambda: visitor.values()[:1], ['{"is_needle":false}'])
    registry.start(flotilla.bootstrap)

    def decoded():
        visitor.visit("#/topics/unseen")
        return until("the record is listed", visitor.values, WITHIN)

    visitor.sees("the record once the registry is back", decoded, ['{"is_seen":true}'])


def _failover_and_restart(dev, flotilla, registry):
    listed = json.loads(run(["kcat", "-b", dev.bootstrap, "-L", "-J", "-t", "_schemas"], check=True).stdout)
    leader = listed["topics"][0]["partitions"][0]["leader"]
    dev.report.require("the leader of _schemas is killed", dev.act(leader, "kill")[0] == 200)
    late = registry.register("late-value", "AVRO", orders.record("Late", is_late="boolean"))
    dev.report.require("it is started again", dev.act(leader, "start")[0] == 200)
    dev.wait_healthy("after the start")
    flotilla.send("late", framed(late, b"\1"))
    registry.process.kill()
    dev.interrupt()
    before = dev.process.log_size()
    dev.process.start()
    until("the cluster is back", lambda: "topic describe" in dev.process.log_since(before), WITHIN)
    registry.start(dev.bootstrap)
    flotilla.check_shown("after both restarts, the schema from the failover is there", "late", [{"is_late": True}])
