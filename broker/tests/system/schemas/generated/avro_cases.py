"""Random Avro schemas. Their unions often have branches that accept the same JSON."""

import base64
import json
import random
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from schemas.registry import framed

from . import case
from .case import Case, Record

# A value for the serializer, and a check of the JSON that shows it.
Sample = tuple[object, Callable[[object], bool]]


@dataclass
class Type:
    schema: object
    # What a union calls it.
    name: str
    sample: Callable[[], Sample]


def plain(schema: object, name: str, draw: Callable[[], object], read: Callable = lambda shown: shown) -> Type:
    """A type without parts. `read` turns its JSON into its value."""

    def sample() -> Sample:
        value = draw()
        return value, lambda shown: not isinstance(shown, dict) and repr(read(shown)) == repr(value)

    return Type(schema, name, sample)


class Generator:
    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.named: list[Type] = []
        self.count = 0

    def name(self) -> str:
        self.count += 1
        return f"{self.rng.choice(['shop', 'shop.events'])}.T{self.count}"

    def any(self, depth: int) -> Type:
        return self.union(depth) if depth and self.rng.random() < 0.4 else self.branch(depth)

    def branch(self, depth: int) -> Type:
        if self.named and self.rng.random() < 0.1:
            known = self.rng.choice(self.named)
            return Type(known.name, known.name, known.sample)

        nested = [self.record, self.record, self.array, self.map] if depth else []
        return self.rng.choice([self.primitive, self.primitive, self.logical, self.symbolic, *nested])(depth - 1)

    def primitive(self, _: int) -> Type:
        rng = self.rng
        return rng.choice([
            plain("null", "null", lambda: None),
            plain("boolean", "boolean", lambda: rng.random() < 0.5),
            plain("int", "int", lambda: case.integer(rng, 32)),
            plain("long", "long", lambda: case.integer(rng, 64)),
            plain("float", "float", lambda: case.single(rng), lambda shown: case.narrow(float(shown))),
            plain("double", "double", lambda: case.double(rng), float),
            plain("string", "string", lambda: rng.choice(case.TEXTS)),
            plain("bytes", "bytes", lambda: rng.randbytes(rng.randrange(4)), base64.b64decode),
        ])  # fmt: skip

    def logical(self, _: int) -> Type:
        rng = self.rng

        def moment(unit: int) -> datetime:
            return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=unit * rng.randint(-(2**40), 2**40))

        def of(base: str, name: str, draw: Callable, read: Callable, **more: int) -> Type:
            return plain({"type": base, "logicalType": name, **more}, base, draw, read)

        # The serializer gives an even number such as -128 one byte more than it needs.
        def amount() -> Decimal:
            return Decimal(rng.randrange(-(10**20), 10**20) // 10 ** rng.randrange(20) | 1).scaleb(-3)

        return rng.choice([
            of("int", "date", lambda: date.fromordinal(rng.randint(1, 3_652_059)), date.fromisoformat),
            of("long", "timestamp-millis", lambda: moment(1000), datetime.fromisoformat),
            of("long", "timestamp-micros", lambda: moment(1), datetime.fromisoformat),
            of("string", "uuid", lambda: uuid.UUID(int=rng.getrandbits(128)), uuid.UUID),
            of("bytes", "decimal", amount, Decimal, precision=21, scale=3),
        ])  # fmt: skip

    def symbolic(self, _: int) -> Type:
        name = self.name()
        symbols = self.rng.sample(["A", "B", "NaN", "int"], 2)
        enum = plain({"type": "enum", "name": name, "symbols": symbols}, name, lambda: self.rng.choice(symbols))
        fixed = plain({"type": "fixed", "name": name, "size": 3}, name, lambda: self.rng.randbytes(3), base64.b64decode)

        self.named.append(self.rng.choice([enum, fixed]))
        return self.named[-1]

    def array(self, depth: int) -> Type:
        item = self.any(depth)

        def sample() -> Sample:
            items = [item.sample() for _ in range(self.rng.randrange(3))]
            return [value for value, _ in items], lambda shown: all(
                is_shown(inner) for (_, is_shown), inner in zip(items, shown, strict=True)
            )

        return Type({"type": "array", "items": item.schema}, "array", sample)

    def map(self, depth: int) -> Type:
        value = self.any(depth)

        def sample() -> Sample:
            return members({key: value for key in self.rng.sample(case.TEXTS, self.rng.randrange(3))})

        return Type({"type": "map", "values": value.schema}, "map", sample)

    def record(self, depth: int) -> Type:
        name = self.name()
        fields = {key: self.any(depth) for key in self.rng.sample(["a", "b", "long"], self.rng.randint(1, 3))}
        listed = [{"name": key, "type": typ.schema} for key, typ in fields.items()]

        self.named.append(Type({"type": "record", "name": name, "fields": listed}, name, lambda: members(fields)))
        return self.named[-1]

    def twin(self) -> Type:
        """Like the events of one topic, all twins have the same field."""
        name = self.name()
        number = plain("long", "long", lambda: case.integer(self.rng, 64))
        schema = {"type": "record", "name": name, "fields": [{"name": "id", "type": "long"}]}
        return Type(schema, name, lambda: members({"id": number}))

    def union(self, depth: int) -> Type:
        branches: dict[str, Type] = {}
        for _ in range(self.rng.randint(2, 5)):
            known = len(self.named)
            branch = self.twin() if self.rng.random() < 0.25 else self.branch(depth - 1)
            if branches.setdefault(branch.name, branch) is not branch:
                del self.named[known:]

        def sample() -> Sample:
            branch = self.rng.choice(list(branches.values()))
            value, is_shown = branch.sample()

            def is_branch_shown(shown: object) -> bool:
                is_named = isinstance(shown, dict) and list(shown) == [branch.name]
                return is_shown(shown[branch.name] if is_named else shown)

            # A pair makes the serializer write this branch.
            return (branch.name, value), is_branch_shown

        return Type([branch.schema for branch in branches.values()], "union", sample)


def members(types: dict[str, Type]) -> Sample:
    samples = {key: typ.sample() for key, typ in types.items()}

    def is_shown(shown: dict) -> bool:
        return shown.keys() == samples.keys() and all(check(shown[key]) for key, (_, check) in samples.items())

    return {key: value for key, (value, _) in samples.items()}, is_shown


def generate(rng: random.Random, client: SchemaRegistryClient, topic: str) -> Case:
    typ = Generator(rng).record(3)
    text = json.dumps(typ.schema)
    serialize = AvroSerializer(client, text)
    deserialize = AvroDeserializer(client)
    context = SerializationContext(topic, MessageField.VALUE)

    def record() -> Record:
        value, is_shown = typ.sample()
        stored = serialize(value, context)

        # A deserializer hides the branch of a union, so the bytes are compared too. Only the order of a map may differ.
        def is_same(written: bytes) -> bool:
            # The deserializer refuses an empty payload, which a record of nulls has.
            if len(stored) == len(framed(0, b"")):
                return written == stored

            first, second = (canonical(deserialize(it, context)) for it in (stored, written))
            return first == second and sorted(written) == sorted(stored)

        return Record(stored, is_shown, is_same)

    return Case(f"{topic}-value", text, [record() for _ in range(case.RECORDS)])


def canonical(value: object) -> str:
    """Equal for equal values, also if they contain NaN."""
    return json.dumps(value, sort_keys=True, default=repr)
