"""The OpenAPI documents of the HTTP APIs, read as a list of operations."""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any

import pages
import yaml

FILES = {"broker": "broker/gateway/src/openapi.yaml", "manager": "manager/src/admin/openapi.yaml"}
Node = dict[str, Any]


@dataclass(frozen=True)
class Operation:
    """One method of one path. Its parameters and responses hold no references, but its schemas do."""

    program: str
    method: str
    path: str
    summary: str
    access: str
    query: dict[str, Node]
    # The schema of its body, if that is JSON.
    body: Node | None
    responses: dict[str, Node]


def parse(text: str) -> Node:
    return yaml.load(text, yaml.CSafeLoader)


@cache
def document(program: str) -> Node:
    return parse(pages.read(FILES[program]))


@cache
def operations() -> dict[str, Operation]:
    """By their subject in the recording, such as "broker GET /topics"."""
    found = (operation for program in FILES for operation in operations_of(program, document(program)))
    return {f"{operation.program} {operation.method} {operation.path}": operation for operation in found}


def operations_of(program: str, root: Node) -> Iterator[Operation]:
    for path, item in root["paths"].items():
        for method, entry in item.items():
            if method != "parameters":
                yield _operation(program, method.upper(), path, entry, root["components"])


def _operation(program: str, method: str, path: str, entry: Node, components: Node) -> Operation:
    def resolve(node: Node) -> Node:
        if "$ref" not in node:
            return node
        *_, kind, name = node["$ref"].split("/")
        return components[kind][name]

    query = {found["name"]: found for found in map(resolve, entry.get("parameters", [])) if found["in"] == "query"}
    body = entry.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema")
    responses = {status: resolve(response) for status, response in entry["responses"].items()}
    return Operation(program, method, path, entry["summary"], entry["x-access"], query, body, responses)
