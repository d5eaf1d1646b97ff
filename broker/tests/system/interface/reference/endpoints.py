"""The page of HTTP endpoints, from the OpenAPI documents."""

import json
from collections.abc import Iterator
from itertools import groupby

from .. import openapi
from ..openapi import Node, Operation
from .markdown import bullets

INTRODUCTION = """\
# HTTP endpoints

Each `GET` endpoint also accepts `HEAD`. A node that runs with `--certs` serves HTTPS. For the responses and statuses of
each endpoint, see the OpenAPI document that each node serves at `/openapi.yaml`. Anyone may `GET` the static files of
the console.

A parameter that begins with `?` belongs in the query. The other parameters are keys of the JSON body."""


def page() -> Iterator[str]:
    yield INTRODUCTION
    for program, file in openapi.FILES.items():
        yield f"## {program.title()}"
        yield openapi.document(program)["info"]["description"]
        yield f"OpenAPI document: [openapi.yaml](../../{file})"

        operations = [operation for operation in openapi.operations().values() if operation.program == program]
        for (path, text), same in groupby(operations, lambda it: (it.path, _description(it))):
            yield f"### `{', '.join(operation.method for operation in same)} {path}`"
            yield text


def _description(operation: Operation) -> str:
    return f"{operation.summary}. **Access:** {operation.access}.\n\n{bullets(_parameters(operation))}".strip()


def _parameters(operation: Operation) -> Iterator[str]:
    for name, parameter in operation.query.items():
        yield _item(f"?{name}", parameter["description"], parameter["schema"], parameter.get("required", False))

    body = operation.body or {}
    if "$ref" in body:
        body = openapi.document(operation.program)["components"]["schemas"][body["$ref"].split("/")[-1]]
    for name, schema in body.get("properties", {}).items():
        if not schema.get("readOnly"):
            yield _item(name, schema.get("description", ""), schema, name in body.get("required", ()))


def _item(name: str, description: str, schema: Node, is_required: bool) -> str:
    if "default" in schema:
        default = json.dumps(schema["default"]).strip('"')
        description += f". Default: `{default}`"
    return f"`{name}`{' (required)' if is_required else ''}: {description}".removesuffix(": ")
