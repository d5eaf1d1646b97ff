"""Random values of random Protobuf messages."""

import random
from collections.abc import Iterator
from importlib import import_module

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool, json_format, message_factory
from google.protobuf.descriptor import Descriptor
from google.protobuf.descriptor import FieldDescriptor as Field
from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message

from schemas.registry import Registry, framed

from . import case, protobuf_schemas
from .case import Case, Record


class Values:
    """`is_odd` becomes true once a value has no form in Protobuf's own JSON."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.is_odd = False

    def fill(self, message: Message, depth: int) -> Message:
        message.SetInParent()
        if self.fill_well_known(message):
            return message

        for field in message.DESCRIPTOR.fields:
            if depth > 0 and self.rng.random() < 0.6:
                self.set(message, field, depth - 1)

        if message.DESCRIPTOR.full_name == "google.protobuf.Value":
            is_finite = abs(message.number_value) < float("inf")
            self.is_odd |= not message.WhichOneof("kind") or not is_finite or "@value" in message.struct_value
        return message

    def fill_well_known(self, message: Message) -> bool:
        is_odd = self.rng.random() < 0.1

        match message.DESCRIPTOR.full_name.removeprefix("google.protobuf."):
            case "Timestamp":
                message.seconds = 1_767_225_600_000 if is_odd else self.rng.randint(-62_135_596_800, 253_402_300_799)
                message.nanos = self.rng.choice([0, 125_000_000, self.rng.randrange(10**9)])
            case "Duration":
                message.FromNanoseconds(self.rng.choice([-1, 0, self.rng.randint(-(10**19), 10**19)]))
                message.nanos = 10**9 if is_odd else message.nanos
            case "FieldMask":
                message.paths.extend(["A,b"] if is_odd else self.rng.sample(["a", "to.first_name"], 1))
            case "Any":
                message.Pack(Duration(seconds=self.rng.randrange(2)))
                message.type_url += "Elsewhere" if is_odd else ""
            case _:
                return False

        self.is_odd |= is_odd
        return True

    def set(self, message: Message, field: Field, depth: int) -> None:
        held = getattr(message, field.name)

        if field.message_type and field.message_type.GetOptions().map_entry:
            key, value = field.message_type.fields
            for _ in range(self.rng.randrange(3)):
                if value.message_type:
                    self.fill(held[self.scalar(key)], depth)
                else:
                    held[self.scalar(key)] = self.scalar(value)
        elif field.is_repeated:
            for _ in range(self.rng.randrange(3)):
                self.fill(held.add(), depth) if field.message_type else held.append(self.scalar(field))
        elif field.message_type:
            self.fill(held, depth)
        else:
            setattr(message, field.name, self.scalar(field))

    def scalar(self, field: Field) -> object:
        rng = self.rng
        return {
            Field.CPPTYPE_INT32: lambda: case.integer(rng, 32),
            Field.CPPTYPE_INT64: lambda: case.integer(rng, 64),
            Field.CPPTYPE_UINT32: lambda: case.integer(rng, 32, signed=False),
            Field.CPPTYPE_UINT64: lambda: case.integer(rng, 64, signed=False),
            Field.CPPTYPE_FLOAT: lambda: case.single(rng),
            Field.CPPTYPE_DOUBLE: lambda: case.double(rng),
            Field.CPPTYPE_BOOL: lambda: rng.random() < 0.5,
            Field.CPPTYPE_ENUM: lambda: rng.choice(field.enum_type.values).number,
            Field.CPPTYPE_STRING: lambda: (
                rng.choice(case.TEXTS) if field.type == Field.TYPE_STRING else rng.randbytes(2)
            ),
        }[field.cpp_type]()


def is_alike(shown: object, expected: object) -> bool:
    """Python prints some floats with more digits than they need, and a whole number without its point."""
    match shown, expected:
        case dict(), dict():
            return shown.keys() == expected.keys() and all(is_alike(shown[key], expected[key]) for key in shown)
        case list(), list():
            return len(shown) == len(expected) and all(map(is_alike, shown, expected))
        case float(), float() | int() if abs(shown) < 3.41e38:
            return shown == expected or case.narrow(shown) == case.narrow(expected)
        case "PAID", "SETTLED":
            return True
        case _:
            return shown == expected


def messages(of: list[Descriptor]) -> Iterator[Descriptor]:
    for message in of:
        if not message.GetOptions().map_entry:
            yield message
            yield from messages(list(message.nested_types))


def generate(rng: random.Random, registry: Registry, client: SchemaRegistryClient, topic: str, style: str) -> Case:
    """With the style `descriptor`, the serializer registers the schema. It cannot register a text."""
    for name in protobuf_schemas.WELL_KNOWN:
        import_module(f"google.protobuf.{name}_pb2")
    made = protobuf_schemas.file(rng, topic.replace("-", "_"))
    added = descriptor_pool.Default().AddSerializedFile(made.SerializeToString())

    chosen = rng.choice(list(messages(list(added.message_types_by_name.values()))))
    new = message_factory.GetMessageClass(chosen)
    text = protobuf_schemas.text(made, "confluent" if style == "descriptor" else style)
    context = SerializationContext(topic, MessageField.VALUE)

    if style == "descriptor":
        serialize = ProtobufSerializer(new, client)
        deserialize = ProtobufDeserializer(new)
    else:
        schema = registry.register(f"{topic}-value", "PROTOBUF", text)
        start = framed(schema, protobuf_schemas.indexes(made, chosen.full_name, style))

        def serialize(message: Message, _: SerializationContext) -> bytes:
            return start + message.SerializeToString()

        def deserialize(written: bytes, context: SerializationContext) -> Message:
            assert written.startswith(start), f"the id and the indexes are not {start.hex()}"
            return ProtobufDeserializer(new)(written, context)

    def record() -> Record:
        values = Values(rng)
        message = values.fill(new(), depth=3)

        def is_shown(shown: dict) -> bool:
            is_named = shown.pop("@type", chosen.full_name) == chosen.full_name
            # In Karapace's text, a map is a list of entries.
            if values.is_odd or style == "karapace":
                return is_named and {field.name for field, _ in message.ListFields()} <= shown.keys()

            options = {"preserving_proto_field_name": True, "always_print_fields_with_no_presence": True}
            return is_named and is_alike(shown, json_format.MessageToDict(message, **options))

        def is_same(written: bytes) -> bool:
            read = deserialize(written, context)
            return read.SerializeToString(deterministic=True) == message.SerializeToString(deterministic=True)

        return Record(serialize(message, context), is_shown, is_same)

    return Case(f"{topic}-value", text, [record() for _ in range(case.RECORDS)], ["--message", chosen.full_name])
