"""Random Protobuf files, and their texts as three kinds of registries print them."""

import random

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field

KEYS = "int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64 bool string".split()
SCALARS = [*KEYS, "float", "double", "bytes"]
WELL_KNOWN = {
    "any": ["Any"],
    "duration": ["Duration"],
    "field_mask": ["FieldMask"],
    "struct": ["Struct", "Value", "ListValue"],
    "timestamp": ["Timestamp"],
    "wrappers": ["DoubleValue", "FloatValue", "UInt64Value", "StringValue", "BytesValue"],
}
# `source` is the text as a person writes it, which Apicurio returns unchanged.
STYLES = ("source", "confluent", "karapace")


def file(rng: random.Random, package: str) -> FileDescriptorProto:
    imports = [f"google/protobuf/{name}.proto" for name in WELL_KNOWN]
    syntax = rng.choice(["proto2", "proto3", "proto3"])
    made = FileDescriptorProto(name=f"{package}.proto", package=package, syntax=syntax, dependency=imports)

    state = made.enum_type.add(name="State")
    state.options.allow_alias = True
    for name, number in ("NEW", 0), ("PAID", 1), ("SETTLED", 1), ("LOST", -1):
        state.value.add(name=name, number=number)

    types = [f".google.protobuf.{name}" for names in WELL_KNOWN.values() for name in names]
    for number in range(2):
        _fill(rng, made.message_type.add(name=f"M{number}"), f".{package}", syntax, types, depth=2)
    return made


def _fill(rng: random.Random, message: DescriptorProto, scope: str, syntax: str, types: list[str], depth: int) -> None:
    full_name = f"{scope}.{message.name}"
    types.append(full_name)
    message.reserved_range.add(start=90, end=91)
    message.reserved_name.append("old")

    def typed(field: Field, kind: str | None = None) -> Field:
        kind = kind or rng.choice([rng.choice(SCALARS), rng.choice(SCALARS), rng.choice(types), "enum"])
        if kind == "enum":
            field.type, field.type_name = Field.TYPE_ENUM, f".{scope.split('.')[1]}.State"
        elif kind.startswith("."):
            field.type, field.type_name = Field.TYPE_MESSAGE, kind
        else:
            field.type = Field.Type.Value(f"TYPE_{kind.upper()}")
        return field

    def add(name: str, label: str = "LABEL_OPTIONAL", **more: object) -> Field:
        return message.field.add(name=name, number=len(message.field) + 1, label=label, **more)

    message.oneof_decl.add(name="choice")
    typed(add("left", oneof_index=0))
    typed(add("right", oneof_index=0))

    for number in range(rng.randint(1, 6)):
        shape = rng.choice(["single", "single", "optional", "list", "map"])
        if shape == "map":
            entry = message.nested_type.add(name=f"By{number}Entry")
            entry.options.map_entry = True
            typed(entry.field.add(name="key", number=1, label="LABEL_OPTIONAL"), rng.choice(KEYS))
            typed(entry.field.add(name="value", number=2, label="LABEL_OPTIONAL"))
            typed(add(f"by{number}", "LABEL_REPEATED"), f"{full_name}.{entry.name}")
        elif shape == "optional" and syntax == "proto3":
            typed(add(f"maybe_{number}", oneof_index=len(message.oneof_decl), proto3_optional=True))
            message.oneof_decl.add(name=f"_maybe_{number}")
        else:
            typed(add(f"my_field{number}", "LABEL_REPEATED" if shape == "list" else "LABEL_OPTIONAL"))

    for number in range(rng.randint(0, depth)):
        _fill(rng, message.nested_type.add(name=f"N{number}"), full_name, syntax, types, depth - 1)


def text(made: FileDescriptorProto, style: str) -> str:
    lines = [f'syntax = "{made.syntax}";', f"package {made.package};"]
    lines += [f'import "{name}";' for name in made.dependency]

    for message in made.message_type:
        lines += _message(message, made.syntax, style)

    alias = "" if style == "karapace" else "option allow_alias = true; "
    values = " ".join(f"{value.name} = {value.number};" for value in made.enum_type[0].value)
    return "\n".join([*lines, f"enum State {{ {alias}{values} }}"])


def _message(message: DescriptorProto, syntax: str, style: str) -> list[str]:
    entries = {inner.name: inner for inner in message.nested_type if inner.options.map_entry and style == "source"}
    lines = [f"message {message.name} {{"]

    if message.options.map_entry and style == "confluent":
        lines.append("option map_entry = true;")
    if message.reserved_name:
        lines.append('reserved 90, "old";' if style == "karapace" else 'reserved 90; reserved "old";')

    choice = [field for field in message.field if field.HasField("oneof_index") and not field.proto3_optional]
    if choice:
        lines += ["oneof choice {", *(f"{_type(field)} {field.name} = {field.number};" for field in choice), "}"]

    for field in message.field[len(choice) :]:
        if entry := entries.get(field.type_name.rpartition(".")[2]):
            start = f"map<{_type(entry.field[0])}, {_type(entry.field[1])}>"
        elif field.label == Field.LABEL_REPEATED:
            start = f"repeated {_type(field)}"
        elif field.proto3_optional or (syntax == "proto2" and style != "karapace"):
            start = f"optional {_type(field)}"
        else:
            start = _type(field)
        lines.append(f"{start} {field.name} = {field.number};")

    for inner in message.nested_type:
        lines += [] if inner.name in entries else _message(inner, syntax, style)
    return [*lines, "}"]


def _type(field: Field) -> str:
    return field.type_name or Field.Type.Name(field.type).removeprefix("TYPE_").lower()


def indexes(made: FileDescriptorProto, full_name: str, style: str) -> bytes:
    """As Confluent's Java serializer counts the messages of the text."""
    path = []
    messages = list(made.message_type)

    for name in full_name.split(".")[1:]:
        declared = [inner for inner in messages if style != "source" or not inner.options.map_entry]
        path.append([inner.name for inner in declared].index(name))
        messages = list(declared[path[-1]].nested_type)

    return bytes(2 * number for number in (path if path == [0] else [len(path), *path]))
