"""Reads ranges of records with each client, and returns the lines that support/clients/README.md describes."""

import asyncio
import json
import shutil
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from typing import Any

from aiokafka import AIOKafkaConsumer
from aiokafka import TopicPartition as AioPartition
from confluent_kafka import Consumer, KafkaException, TopicPartition
from kafka import KafkaConsumer
from kafka import TopicPartition as PythonPartition

import compacted
from client_programs import BUILT, CLIENTS, SCRIPTS
from cluster import Cluster
from compacted import WITHIN, Record
from http_client import Http
from jars import classpath, short_lived
from report import Report
from stage import run
from until import until


@dataclass(frozen=True)
class Range:
    """A part of partition 0, and the records that it must have."""

    topic: str
    start: int
    records: list[Record]
    # The offsets after the last record that a client must pass, if it tells its position.
    trailing: int = 0

    @property
    def end(self) -> int:
        return self.records[-1].offset + 1

    def lines(self) -> list[str]:
        return [record.line(self.topic) for record in self.records]


Reader = Callable[[Cluster, Sequence[Range]], list[str]]


def check(report: Report, name: str, read: Callable[[], list[str]], ranges: Sequence[Range]) -> None:
    try:
        problems = compacted.difference(read(), [line for part in ranges for line in part.lines()])
    except Exception as error:  # The other clients still count.
        problems = [f"{type(error).__name__}: {str(error)[-1500:]}"]
    report.check_none(f"{name} reads {len(ranges)} ranges to their end, also from within gaps", problems)


def installed(report: Report) -> dict[str, Reader]:
    """The readers that this machine can run. Notes the others as skipped."""
    readers = {
        "kcat": _each(_kcat),
        "confluent-kafka": _each(_librdkafka),
        "kafka-python": _each(_kafka_python),
        "aiokafka": _each(lambda cluster, part: asyncio.run(asyncio.wait_for(_aiokafka(cluster, part), WITHIN))),
        "the HTTP API": _each(_http),
        "`broker consume`": _each(_broker_consume),
    }
    for name, (command, tool) in CLIENTS.items():
        if not shutil.which(tool):
            report.skip(f"{name}, because {tool} is missing")
        elif name not in readers:
            readers[name] = program(command)
    if tools := classpath("java-tools"):
        readers["Apache Kafka's client"] = program(short_lived(tools, SCRIPTS / "java/Ranges.java"))
    else:
        report.skip("the client and the tools of Apache Kafka, because java or mvn is missing")
    return readers


def program(command: Sequence[object]) -> Reader:
    """The reader that runs one of the programs in clients/."""

    def read(cluster: Cluster, ranges: Sequence[Range]) -> list[str]:
        words = [word for part in ranges for word in (part.topic, part.start, part.end)]
        env = {"NODE_PATH": str(BUILT / "kafkajs/node_modules")}
        return run([*command, cluster.bootstrap, "--read", *words], WITHIN, env, check=True).stdout.splitlines()

    return read


def console_consumer(tools: str) -> Reader:
    """kafka-console-consumer.sh, which starts anew for each range."""
    return _each(partial(_console_consumer, tools))


def _each(read: Callable[[Cluster, Range], list[Record]]) -> Reader:
    return lambda cluster, ranges: [record.line(part.topic) for part in ranges for record in read(cluster, part)]


def _kcat(cluster: Cluster, part: Range) -> list[Record]:
    where = ["-b", cluster.bootstrap, "-t", part.topic, "-p", 0, "-o", part.start, "-X", "fetch.wait.max.ms=10"]
    printed = run(["kcat", "-C", "-e", "-J", "-X", "check.crcs=true", *where], WITHIN, check=True).stdout
    records = []
    for it in map(json.loads, printed.splitlines()):
        headers = it.get("headers", [])
        pairs = tuple(zip(headers[::2], headers[1::2], strict=True))
        records.append(Record(it["key"], it["payload"], it["ts"], pairs, it["offset"]))
    return records


def _librdkafka(cluster: Cluster, part: Range) -> list[Record]:
    return compacted.read(cluster.bootstrap, part.topic, start=part.start)


def _from_python(found: Any) -> Record:
    return compacted.record_of(found.key, found.value, found.timestamp, found.headers, found.offset)


def _kafka_python(cluster: Cluster, part: Range) -> list[Record]:
    partition, records = PythonPartition(part.topic, 0), []
    with closing(KafkaConsumer(bootstrap_servers=cluster.bootstrap.split(","), auto_offset_reset="none")) as reader:
        reader.assign([partition])
        reader.seek(partition, part.start)

        def is_at_end() -> bool:
            records.extend(map(_from_python, reader.poll(100).get(partition, [])))
            return reader.position(partition) >= part.end + part.trailing

        until(f"kafka-python reads {part.topic}", is_at_end, WITHIN, every=0)
    return records


async def _aiokafka(cluster: Cluster, part: Range) -> list[Record]:
    partition, records = AioPartition(part.topic, 0), []
    async with AIOKafkaConsumer(bootstrap_servers=cluster.bootstrap, auto_offset_reset="none") as reader:
        reader.assign([partition])
        reader.seek(partition, part.start)
        while await reader.position(partition) < part.end + part.trailing:
            records += map(_from_python, (await reader.getmany(timeout_ms=100)).get(partition, []))
    return records


def _http(cluster: Cluster, part: Range) -> list[Record]:
    http, name = Http(cluster), f"http-{part.topic}-{part.start}"
    http.send("POST", "/consumers", json.dumps({"topic": part.topic, "consumer": name}))
    records, ack = [], f"0:{part.start}"
    while ack:
        status, answer = http.send("GET", f"/topics/{part.topic}/messages?consumer={name}&max=700&ack={ack}")
        assert status == 200, answer
        for it in answer["messages"]:
            headers = tuple((header["key"], header["value"]) for header in it.get("headers", []))
            records.append(Record(it["key"], it["value"], it["timestamp_ms"], headers, it["offset"]))
        ack = answer["ack"]
    _, left = http.send("GET", f"/topics/{part.topic}/size?consumer={name}")
    assert left == {"size": 0}, f"at the end of {part.topic}: {left}"
    return records


def _broker_consume(cluster: Cluster, part: Range) -> list[Record]:
    start = ["--from-beginning"]
    if part.start:
        start = ["--group", f"cli-{part.topic}-{part.start}"]
        with closing(Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": start[1], "log_level": 0})) as group:
            commit = partial(group.commit, offsets=[TopicPartition(part.topic, 0, part.start)], asynchronous=False)
            until("the group has its offset", commit, WITHIN, ignoring=KafkaException)
    return [
        Record(it["key"], it["value"], it["timestamp"], tuple(it.get("headers", {}).items()), it["offset"])
        for it in map(json.loads, cluster.broker("consume", part.topic, "--json", *start).splitlines())
    ]


def _console_consumer(tools: str, cluster: Cluster, part: Range) -> list[Record]:
    where = ["--bootstrap-server", cluster.bootstrap, "--topic", part.topic, "--partition", 0, "--offset", part.start]
    shown = [word for it in ("timestamp", "offset", "headers", "key") for word in ("--property", f"print.{it}=true")]
    command = short_lived(tools, "org.apache.kafka.tools.consumer.ConsoleConsumer", *where, *shown)
    records = []
    for line in run([*command, "--max-messages", len(part.records)], WITHIN, check=True).stdout.splitlines():
        timestamp, offset, headers, key, value = line.split("\t")
        pairs = tuple(tuple(header.split(":")) for header in headers.split(",") if header != "NO_HEADERS")
        timestamp, offset = (int(field.split(":")[1]) for field in (timestamp, offset))
        records.append(Record(key, None if value == "null" else value, timestamp, pairs, offset))
    return records
