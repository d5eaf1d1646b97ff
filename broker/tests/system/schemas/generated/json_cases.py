"""Random JSON Schemas, with values that fit them and one that does not."""

import json
import random
from collections.abc import Callable

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.serialization import MessageField, SerializationContext, SerializationError

from . import case
from .case import Case, Record

DRAFTS = ["http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft/2020-12/schema"]
NOT_BLANK = {"type": "string", "pattern": r"^(?!\s*$).+"}

# A schema, and what draws a value that fits it.
Type = tuple[dict, Callable[[], object]]


def scalar(rng: random.Random) -> Type:
    return rng.choice([
        ({"type": "integer"}, lambda: case.integer(rng, 64)),
        ({"type": "number", "minimum": 0}, lambda: rng.uniform(0, 1e9)),
        ({"type": ["string", "null"]}, lambda: rng.choice([*case.TEXTS, None])),
        ({"enum": ["NEW", 7, False]}, lambda: rng.choice(["NEW", 7, False])),
        ({"type": "string", "pattern": r"^\d{3}-\w+$"}, lambda: "123-abc"),
        (NOT_BLANK, lambda: "a"),
        ({"not": NOT_BLANK}, lambda: rng.choice([" ", 7])),
        ({"oneOf": [NOT_BLANK, {"type": "string", "maxLength": 0}]}, lambda: rng.choice(["", "a"])),
        ({"patternProperties": {r"^(.)\1$": {}}, "additionalProperties": False}, lambda: {"aa": 1}),
        ({"$ref": "#/definitions/count"}, lambda: rng.randrange(10)),
    ])  # fmt: skip


def any_type(rng: random.Random, depth: int) -> Type:
    shape = rng.choice(["scalar", "scalar", "array", "object"]) if depth else "scalar"
    if shape == "array":
        schema, draw = any_type(rng, depth - 1)
        return {"type": "array", "items": schema}, lambda: [draw() for _ in range(rng.randrange(3))]
    return members(rng, depth - 1) if shape == "object" else scalar(rng)


def members(rng: random.Random, depth: int) -> Type:
    types = {name: any_type(rng, depth) for name in rng.sample(["a", "pattern", "enum", "größe"], rng.randint(1, 4))}
    properties = {name: schema for name, (schema, _) in types.items()}

    schema = {"type": "object", "properties": properties, "required": list(types), "additionalProperties": False}
    return schema, lambda: {name: draw() for name, (_, draw) in types.items()}


def generate(rng: random.Random, client: SchemaRegistryClient, topic: str) -> Case:
    schema, draw = members(rng, 2)
    definitions = {"count": {"type": "integer", "maximum": 9}}
    text = json.dumps({"$schema": rng.choice(DRAFTS), "title": topic, "definitions": definitions, **schema})
    serialize = JSONSerializer(text, client)
    deserialize = JSONDeserializer(text, schema_registry_client=client)
    context = SerializationContext(topic, MessageField.VALUE)

    def record() -> Record:
        value = draw()

        def is_same(written: bytes) -> bool:
            return deserialize(written, context) == value

        return Record(serialize(value, context), lambda shown: shown == value, is_same)

    incomplete = dict(list(draw().items())[1:])
    try:
        serialize(incomplete, context)
        invalid = []
    except SerializationError:
        invalid = [json.dumps(incomplete)]

    return Case(f"{topic}-value", text, [record() for _ in range(case.RECORDS)], invalid=invalid)
