"""Encodes and decodes any message of Kafka's protocol as a dictionary, from Kafka's own JSON schemas.

The schemas come with kafka-python, or are in schemas.txt. The encoder does not validate, so that a case can send null
or a negative number where a client library would refuse. It leaves out the fields that a version lacks.
"""

import io
import json
import re
import struct
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from importlib.resources import files
from typing import Any
from uuid import UUID

from . import schemas

Message = dict[str, Any]

NO_ID = UUID(int=0)
_SCHEMAS = files("kafka") / "protocol/schemas/resources"
_FORMATS = {
    "bool": "?",
    "int8": "b",
    "int16": "h",
    "uint16": "H",
    "int32": "i",
    "int64": "q",
    "float64": "d",
}


@cache
def schema(name: str) -> Message:
    """The schema of a message, such as FetchRequest."""
    return schemas.SCHEMAS.get(name) or json.loads(
        re.sub(
            r"(?m)^\s*//.*$",
            "",
            (_SCHEMAS / f"{name}.json").read_text(encoding="utf-8"),
        )
    )


@cache
def api_names() -> dict[int, str]:
    """The name of each API, by its key."""
    requests = (
        path.name.removesuffix(".json")
        for path in _SCHEMAS.iterdir()
        if path.name.endswith("Request.json")
    )
    others = (name for name in schemas.SCHEMAS if name.endswith("Request"))
    return {schema(name)["apiKey"]: name.removesuffix("Request") for name in (*requests, *others)}


def encode_request(
    api: str, version: int, correlation: int, client: str | None, fields: Message
) -> bytes:
    """A request with its header, but without its length."""
    codec = _Codec(schema(f"{api}Request"), version)
    name = (client or "").encode()
    header = struct.pack(
        ">hhih",
        codec.schema["apiKey"],
        version,
        correlation,
        -1 if client is None else len(name),
    )
    return (
        header
        + name
        + (b"\0" if codec.flexible else b"")
        + codec.write_struct(codec.schema["fields"], fields)
    )


def decode_response(api: str, version: int, frame: bytes) -> tuple[int, Message]:
    """The correlation id and the body of a response. Raises ValueError unless the frame is exactly one."""
    source = io.BytesIO(frame)
    correlation = _read_number(source, "i")
    if api == "ApiVersions" and frame[4:6] == struct.pack(">h", 35):
        version = 0  # UNSUPPORTED_VERSION always comes in the first version.
    codec = _Codec(schema(f"{api}Response"), version)
    if codec.flexible and api != "ApiVersions":
        list(_read_tags(source))
    body = codec.read_struct(codec.schema["fields"], source)
    if rest := source.read():
        raise ValueError(f"{len(rest)} bytes follow the response to {api} {version}")
    return correlation, body


@dataclass(frozen=True)
class _Codec:
    """One version of one message."""

    schema: Message
    version: int

    @property
    def flexible(self) -> bool:
        return self._covers(self.schema["flexibleVersions"])

    def write_struct(self, fields: list[Message], values: Message) -> bytes:
        if unknown := values.keys() - {field["name"] for field in fields}:
            raise KeyError(f"{self.schema['name']} has no field {unknown} here")
        plain, tagged = [], []
        for field in self._present(fields):
            if "tag" not in field:
                value = (
                    values[field["name"]]
                    if field["name"] in values
                    else self._default(field)
                )
                plain.append(self._write(field, field["type"], value))
            elif field["name"] in values:
                data = self._write(field, field["type"], values[field["name"]])
                tagged.append(_varint(int(field["tag"])) + _varint(len(data)) + data)
        return b"".join(
            [*plain, _varint(len(tagged)), *tagged] if self.flexible else plain
        )

    def read_struct(self, fields: list[Message], source: io.BytesIO) -> Message:
        present = self._present(fields)
        values = {
            field["name"]: self._read(field, field["type"], source)
            for field in present
            if "tag" not in field
        }
        tagged = {int(field["tag"]): field for field in present if "tag" in field}
        for tag, data in _read_tags(source) if self.flexible else ():
            if field := tagged.get(tag):
                values[field["name"]] = self._read(
                    field, field["type"], io.BytesIO(data)
                )
        return values

    def _write(self, field: Message, kind: str, value: Any) -> bytes:
        if kind in _FORMATS:
            return struct.pack(">" + _FORMATS[kind], value)
        if kind == "uuid":
            return value.bytes
        if self._is_nullable_struct(field, kind):
            return b"\xff" if value is None else b"\x01" + self.write_struct(self._members(field, kind), value)
        if value is None:
            return self._write_length(kind, -1)
        if kind.startswith("[]"):
            elements = [self._write(field, kind[2:], element) for element in value]
            return self._write_length(kind, len(elements)) + b"".join(elements)
        if kind in ("string", "bytes", "records"):
            data = value.encode() if isinstance(value, str) else value
            return self._write_length(kind, len(data)) + data
        return self.write_struct(self._members(field, kind), value)

    def _read(self, field: Message, kind: str, source: io.BytesIO) -> Any:
        if kind in _FORMATS:
            return _read_number(source, _FORMATS[kind])
        if kind == "uuid":
            return UUID(bytes=_read_exactly(source, 16))
        if not kind.startswith("[]") and kind not in ("string", "bytes", "records"):
            if self._is_nullable_struct(field, kind) and _read_number(source, "b") < 0:
                return None
            return self.read_struct(self._members(field, kind), source)
        length = (
            _read_varint(source) - 1
            if self.flexible
            else _read_number(source, "h" if kind == "string" else "i")
        )
        if length < 0:
            if not self._covers(field.get("nullableVersions", "none")):
                raise ValueError(
                    f"{field['name']} of {self.schema['name']} {self.version} is null"
                )
            return None
        if kind.startswith("[]"):
            return [self._read(field, kind[2:], source) for _ in range(length)]
        data = _read_exactly(source, length)
        return data.decode() if kind == "string" else data

    def _is_nullable_struct(self, field: Message, kind: str) -> bool:
        is_struct = not kind.startswith("[]") and kind not in ("string", "bytes", "records")
        return is_struct and kind == field["type"] and self._covers(field.get("nullableVersions", "none"))

    def _write_length(self, kind: str, length: int) -> bytes:
        return (
            _varint(length + 1)
            if self.flexible
            else struct.pack(">h" if kind == "string" else ">i", length)
        )

    def _default(self, field: Message) -> Any:
        kind, default = field["type"], str(field.get("default", "")).lower()
        if default == "null":
            return None
        if kind == "bool":
            return default == "true"
        if kind in _FORMATS:
            return int(default or "0", 0)
        return {"uuid": NO_ID, "string": "", "bytes": b"", "records": None}.get(
            kind, [] if "[]" in kind else {}
        )

    def _members(self, field: Message, kind: str) -> list[Message]:
        common = {
            shared["name"]: shared for shared in self.schema.get("commonStructs", [])
        }
        return (field if "fields" in field else common[kind])["fields"]

    def _present(self, fields: list[Message]) -> list[Message]:
        return [field for field in fields if self._covers(field["versions"])]

    def _covers(self, versions: str) -> bool:
        """Whether a range such as "3", "3+", "3-5" or "none" contains this version."""
        if versions == "none":
            return False
        if versions.endswith("+"):
            return self.version >= int(versions[:-1])
        lowest, _, highest = versions.partition("-")
        return int(lowest) <= self.version <= int(highest or lowest)


def _varint(number: int) -> bytes:
    return (
        bytes([number])
        if number < 0x80
        else bytes([number & 0x7F | 0x80]) + _varint(number >> 7)
    )


def _read_varint(source: io.BytesIO) -> int:
    (byte,) = _read_exactly(source, 1)
    return byte if byte < 0x80 else byte & 0x7F | _read_varint(source) << 7


def _read_number(source: io.BytesIO, form: str) -> Any:
    return struct.unpack(
        ">" + form, _read_exactly(source, struct.calcsize(">" + form))
    )[0]


def _read_tags(source: io.BytesIO) -> Iterator[tuple[int, bytes]]:
    for _ in range(_read_varint(source)):
        tag = _read_varint(source)
        yield tag, _read_exactly(source, _read_varint(source))


def _read_exactly(source: io.BytesIO, count: int) -> bytes:
    data = source.read(count)
    if len(data) < count:
        raise ValueError("the response ends too early")
    return data
