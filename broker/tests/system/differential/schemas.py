"""Reads schemas.txt into the form of Kafka's JSON schemas."""

from pathlib import Path
from typing import Any


def _field(name: str, kind: str, *options: str) -> dict[str, Any]:
    field = {"name": name, "type": kind.removesuffix("?"), "versions": "0+", "fields": []}
    if kind.endswith("?"):
        field["nullableVersions"] = "0+"
    for option in options:
        field["default" if option.startswith("=") else "versions"] = option.removeprefix("=")
    return field


def _read() -> dict[str, dict[str, Any]]:
    messages: dict[str, dict[str, Any]] = {}
    parents: list[dict[str, Any]] = []
    for line in Path(__file__).with_name("schemas.txt").read_text(encoding="utf-8").splitlines():
        if not line or line.startswith("#"):
            continue
        if depth := (len(line) - len(line.lstrip())) // 2:
            parents[depth:] = [_field(*line.split())]
            parents[depth - 1]["fields"].append(parents[depth])
        else:
            name, key, flexible = line.split()
            messages[name] = {"name": name, "apiKey": int(key), "flexibleVersions": flexible, "fields": []}
            parents = [messages[name]]
    return messages


SCHEMAS = _read()
