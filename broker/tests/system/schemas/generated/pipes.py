"""Checks both directions: what `consume` shows of a serializer's records, and what `produce --schema` makes of that."""

import json
import os
import random
from collections.abc import Callable

from confluent_kafka.schema_registry import SchemaRegistryClient

from system.schemas.commands import Commands

from . import avro_cases, json_cases, protobuf_cases
from .case import Case


def play(flotilla: Commands, client: SchemaRegistryClient, protobuf_styles: tuple[str, ...]) -> None:
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)

    generators = {
        "avro": lambda rng, topic: avro_cases.generate(rng, client, topic),
        "json": lambda rng, topic: json_cases.generate(rng, client, topic),
    }
    for style in protobuf_styles:
        generators[f"protobuf-{style}"] = lambda rng, topic, style=style: protobuf_cases.generate(
            rng, flotilla.registry, client, topic, style
        )

    for name, generate in generators.items():
        topics = [f"random-{name}-{number}" for number in range(int(os.environ.get("E2E_SCHEMAS", "20")))]
        check(flotilla, name, [generate(random.Random(f"{seed} {topic}"), topic) for topic in topics])


def check(flotilla: Commands, name: str, cases: list[Case]) -> None:
    report = flotilla.report
    records = [(case, record) for case in cases for record in case.records]
    source = f"random-{name}"
    copy = f"copy-{name}"

    flotilla.send(source, *(record.stored for _, record in records))
    consumed = flotilla("consume", source, "--from-beginning")
    report.require(f"{name}: consume decodes all {len(records)} records", not consumed.stderr, consumed.stderr[:600])

    lines = consumed.stdout.removesuffix(b"\n").split(b"\n")
    wrong = [
        f"{case.subject}: {line.decode()} for {record.stored.hex()} in {case.schema}"
        for (case, record), line in zip(records, lines, strict=True)
        if not holds(record.is_shown, json.loads(line))
    ]
    report.check_none(f"{name}: the JSON shows each value", wrong, shown=2)

    flotilla.send(copy)
    refusals = []
    unread = iter(lines)
    for case in cases:
        produce = ["produce", copy, "--schema", case.subject, *case.flags]
        done = flotilla(*produce, lines=b"\n".join(next(unread) for _ in case.records))

        if done.returncode != 0:
            refusals.append(f"{done.stderr.decode()} in {case.schema}")
        refusals += [f"{line} is accepted" for line in case.invalid if flotilla(*produce, line).returncode != 1]
    report.require(f"{name}: produce accepts what the serializer accepts", not refusals, refusals[:2])

    changed = [
        f"{case.subject}: {line.decode()} was {record.stored.hex()} and is {written.hex()} in {case.schema}"
        for (case, record), line, written in zip(records, lines, flotilla.stored(copy), strict=True)
        if not holds(record.is_same, written)
    ]
    report.check_none(f"{name}: a deserializer reads the same values after the pipe", changed, shown=2)


def holds(check: Callable, argument: object) -> bool:
    """JSON of the wrong shape makes a check raise."""
    try:
        return check(argument)
    except (AssertionError, AttributeError, ArithmeticError, LookupError, TypeError, ValueError) as error:
        print(f"{type(error).__name__}: {error}")
        return False
