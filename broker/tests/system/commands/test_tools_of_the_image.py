"""The development image's replacements of Kafka's tools, with the command lines of setup scripts and health checks."""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from stage import binary, repository

WITHIN = 200
TOOLS = repository() / "broker/flotilla/packaging/dev"


@pytest.fixture
def variables(stage):
    path = f"{TOOLS}:{Path(binary('flotilla')).parent}:{os.environ['PATH']}"
    return {"PATH": path, "TMPDIR": str(stage.dir), "PORT": str(stage.port())}


def shell(script, variables):
    return subprocess.Popen(["bash", "-ec", script], stdout=subprocess.PIPE, env=variables, text=True)


@pytest.fixture
def tool(variables):
    with shell("exec flotilla serve --ephemeral", variables) as node:
        addresses = json.loads(node.stdout.readline())
        variables.update(AT=f"--bootstrap-server {addresses['kafka']}", FLOTILLA_ADMIN=addresses["admin"])
        variables["PORT"] = addresses["kafka"].rpartition(":")[2]

        def tool(script, code=0):
            with shell(script, variables) as process:
                printed = process.communicate(timeout=WITHIN)[0]
            assert process.returncode == code, script
            return printed

        yield tool


def test_a_tool_waits_for_the_broker(variables):
    command = "exec bash -x $(command -v kafka-topics) --bootstrap-server :$PORT --create --topic jobs 2>&1"
    with shell(command, variables) as setup:
        assert any("sleep" in line for line in setup.stdout)

        with shell("exec flotilla serve --ephemeral --kafka $PORT", variables):
            assert "\nCreated topic jobs.\n" in setup.stdout.read()
            assert setup.wait(WITHIN) == 0


def test_topics_and_configs(tool):
    create = "kafka-topics $AT --create --topic=a.1 --partitions 2 --replication-factor 1 --config retention.ms=5000"
    assert tool(create) == "Created topic a.1.\n"
    assert [tool(create, 1), tool(f"{create} --if-not-exists")] == ["", ""]
    tool("kafka-topics -bootstrap-server PLAINTEXT://:$PORT -create -topic b -replication 1")
    assert tool("kafka-topics $AT --list --exclude-internal") == "a.1\nb\n"

    tool("kafka-topics $AT --alter --topic b --partitions 3")
    described = re.findall(r"^Topic: (\S+)\tPartitionCount: (\d)", tool("kafka-topics $AT --describe"), re.MULTILINE)
    assert described == [("a.1", "2"), ("b", "3")]

    of_b = "kafka-configs $AT --entity-type topics --entity-name b"
    tool(f"{of_b} --alter --add-config 'cleanup.policy=[compact,delete],max.message.bytes=1234'")
    assert re.search(r"compact,delete.*1234", tool(f"{of_b} --describe"), re.DOTALL)
    tool(f"{of_b} --alter --delete-config cleanup.policy,max.message.bytes")
    assert "1234" not in tool(f"{of_b} --describe")
    tool("kafka-configs $AT --alter --group g --add-config share.auto.offset.reset=earliest")
    tool("kafka-configs $AT --alter --entity-type brokers --entity-default --add-config num.partitions=7")
    assert "num.partitions" in tool("kafka-configs $AT --describe --broker 1")

    tool("kafka-topics $AT --delete --topic 'a.*'")
    tool("kafka-topics $AT --delete --topic a.1 --if-exists")
    tool("kafka-topics $AT --describe --topic a.1", 1)
    assert tool("kafka-topics $AT --list") == "b\n"


def test_records_and_groups(tool):
    keys = "--property parse.key=true --property key.separator=:"
    tool(f"printf 'a:1\\nb:2\\n' | kafka-console-producer --broker-list :$PORT --topic orders {keys}")

    consumer = "kafka-console-consumer $AT --topic orders --from-beginning"
    assert tool(f"{consumer} --max-messages 2 --property print.key=true --group billing") == "a\t1\nb\t2\n"
    assert tool(f"{consumer} --max-messages 1 --timeout-ms 100000") == "1\n"
    assert tool("kafka-console-consumer $AT --topic orders --timeout-ms 1") == ""
    assert tool("kafka-consumer-groups $AT --list") == "billing\n"


def test_health_checks_and_refusals(tool):
    assert re.fullmatch(r"Cluster ID: \w+\n", tool("kafka-cluster cluster-id $AT"))
    tool("kafka-broker-api-versions $AT && cub kafka-ready -b localhost:$PORT 1 60")

    for refused in (
        "cub kafka-ready -b :$PORT 3 60",
        "kafka-topics $AT --create --topic a --replica-assignment 1",
        "kafka-topics $AT --delete",
        "kafka-configs $AT --alter --entity-type users --entity-name ann --add-config 'SCRAM-SHA-256=[password=a]'",
    ):
        tool(refused, 2)
