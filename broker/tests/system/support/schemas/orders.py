"""An order in each format, with Confluent's serializers. Each schema has a reference, and markup."""

import datetime
import json
from collections.abc import Callable
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from importlib import import_module

from confluent_kafka.schema_registry import Schema, SchemaReference
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

from console.visitor import MARKUP

ID = 2**60 + 1
CUSTOMER = {"name": MARKUP}
# Apicurio recognises a JSON Schema by this member.
DRAFT = {"$schema": "http://json-schema.org/draft-07/schema#"}


@dataclass
class Format:
    topic: str
    # Takes the settings of the serializer.
    make_serializer: Callable
    deserializer: Callable
    # What a program sends and gets, and what Flotilla shows of it.
    native: object
    shown: dict
    # For `produce`.
    flags: tuple = ()


def record(name, /, **fields):
    named = [{"name": field, "type": kind, "doc": MARKUP} for field, kind in fields.items()]
    return {"type": "record", "name": name, "namespace": "shop", "fields": named}


def avro(registry, client):
    registry.register("avro-customer", "AVRO", record("Customer", name="string"))
    order = record(
        "Order",
        id="long",
        status={"type": "enum", "name": "Status", "symbols": ["NEW", "PAID"]},
        to=["null", "shop.Customer"],
        total={"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
        at={"type": "long", "logicalType": "timestamp-millis"},
        tags={"type": "map", "values": "bytes"},
    )
    schema = Schema(json.dumps(order), "AVRO", [SchemaReference("shop.Customer", "avro-customer", 1)])
    common = {"id": ID, "status": "PAID", "to": CUSTOMER}
    at = datetime.datetime(2026, 3, 1, 14, 30, tzinfo=datetime.UTC)
    native = {**common, "total": Decimal("-12.50"), "at": at, "tags": {MARKUP: b"\0\xff"}}
    shown = {**common, "total": "-12.50", "at": "2026-03-01T14:30:00Z", "tags": {MARKUP: "AP8="}}
    return Format(
        "avro", lambda conf: AvroSerializer(client, schema, conf=conf), AvroDeserializer(client), native, shown
    )


def json_schema(registry, client):
    registry.register("json-customer", "JSON", {**DRAFT, "type": "object", "required": ["name"]})
    fields = {"id": {"type": "integer"}, "to": {"$ref": "customer.json"}, MARKUP: {"type": "number"}}
    order = {**DRAFT, "title": MARKUP, "type": "object", "properties": fields}
    schema = Schema(json.dumps(order), "JSON", [SchemaReference("customer.json", "json-customer", 1)])
    native = {"id": ID, "status": "PAID", "to": CUSTOMER, MARKUP: 1.5}
    deserializer = JSONDeserializer(schema, schema_registry_client=client)
    return Format("json", lambda conf: JSONSerializer(schema, client, conf=conf), deserializer, native, native)


# The types that registries know without a reference. Each field has a value, so that all their numbers are compared.
KNOWN = {
    "CalendarPeriod": "YEAR",
    "Color": {"red": 0.25, "green": 0.5, "blue": 0.75, "alpha": 1.0},
    "Date": {"year": 2026, "month": 3, "day": 1},
    "DateTime": {"year": 1, "month": 2, "day": 3, "hours": 4, "minutes": 5, "seconds": 6, "nanos": 7}
    | {"time_zone": {"id": "UTC", "version": "a"}},
    "DayOfWeek": "SUNDAY",
    "Decimal": {"value": "1.5"},
    "Expr": {"expression": "a", "title": "b", "description": "c", "location": "d"},
    "Fraction": {"numerator": "1", "denominator": "2"},
    "Interval": {"start_time": "2026-03-01T14:30:00Z", "end_time": "2026-03-02T14:30:00Z"},
    "LatLng": {"latitude": 1.5, "longitude": 2.5},
    "LocalizedText": {"text": "a", "language_code": "b"},
    "Money": {"currency_code": "EUR", "units": "12", "nanos": 5},
    "Month": "DECEMBER",
    "PhoneNumber": {"short_code": {"region_code": "a", "number": "b"}, "extension": "c"},
    "PostalAddress": {"revision": 1, "region_code": "a", "language_code": "b", "postal_code": "c", "sorting_code": "d"}
    | {"administrative_area": "e", "locality": "f", "sublocality": "g", "address_lines": ["h"], "recipients": ["i"]}
    | {"organization": "j"},
    "Quaternion": {"x": 1.5, "y": 2.5, "z": 3.5, "w": 4.5},
    "TimeOfDay": {"hours": 1, "minutes": 2, "seconds": 3, "nanos": 4},
}
FILES = """calendar_period color date datetime dayofweek decimal expr fraction interval latlng localized_text money
    month phone_number postal_address quaternion timeofday""".split()
IMPORTS = ["customer.proto", *(f"google/type/{name}.proto" for name in FILES)]
FIELDS = {"id": "int64", "status": "string", "to": "Customer"} | {name.lower(): f"google.type.{name}" for name in KNOWN}


def proto_text(imports, message, fields):
    """The file as registries print it. The message is its second."""
    numbered = " ".join(f"{kind} {name} = {number};" for number, (name, kind) in enumerate(fields.items(), 1))
    lines = ['syntax = "proto3";', "package shop;", *(f'import "{name}";' for name in imports), f"// {MARKUP}"]
    return "\r\n".join([*lines, f"message Not{message} {{}}", f"message {message} {{ {numbered} }}"])


def proto_class(name, imports, message, fields):
    """What protoc would generate for `proto_text`."""
    file = descriptor_pb2.FileDescriptorProto(name=name, package="shop", syntax="proto3", dependency=imports)
    file.message_type.add(name=f"Not{message}")
    described = file.message_type.add(name=message)
    for number, (field, kind) in enumerate(fields.items(), 1):
        typed = {"type": f"TYPE_{kind.upper()}"} if kind.islower() else {"type_name": kind}
        described.field.add(name=field, number=number, label="LABEL_OPTIONAL", **typed)
    added = descriptor_pool.Default().AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(added.message_types_by_name[message])


def protobuf(_, client):
    for name in FILES:
        import_module(f"google.type.{name}_pb2")
    proto_class("customer.proto", [], "Customer", {"name": "string"})
    order = proto_class("order.proto", IMPORTS, "Order", FIELDS)
    shown = {"id": str(ID), "status": "PAID", "to": CUSTOMER} | {name.lower(): it for name, it in KNOWN.items()}
    native = json_format.ParseDict(shown, order())
    serializer = partial(ProtobufSerializer, order, client)
    return Format("protobuf", serializer, ProtobufDeserializer(order), native, shown, ("--message", "Order"))
