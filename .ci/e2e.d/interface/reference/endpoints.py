"""The page of HTTP endpoints, from the OpenAPI documents."""

from collections.abc import Iterator
from itertools import groupby

from .. import openapi
from ..openapi import Node, Operation
from .markdown import code, table

INTRODUCTION = """\
# HTTP endpoints

Each `GET` endpoint also accepts `HEAD`. A node that runs with `--certs` serves HTTPS. For the responses and statuses of
each endpoint, see the OpenAPI document that each node serves at `/openapi.yaml`. Anyone may `GET` the static files of
the console."""


def page() -> Iterator[str]:
    yield INTRODUCTION
    for program, file in openapi.FILES.items():
        operations = [operation for operation in openapi.operations().values() if operation.program == program]
        endpoints = [
            (f"{code(*(operation.method for operation in same))} {code(path)}".replace("` `", " "), *described)
            for (path, *described), same in groupby(operations, lambda it: (it.path, it.summary, it.access))
        ]
        parameters = [
            ("" if number else code(f"{operation.method} {operation.path}"), *row)
            for operation in operations
            for number, row in enumerate(_parameters(operation))
        ]
        yield f"## {program.title()}"
        yield openapi.document(program)["info"]["description"]
        yield f"OpenAPI document: [openapi.yaml](../../{file})"
        yield table(("request", "what it does", "who may call it"), endpoints)
        yield table(("request", "parameter", "meaning"), parameters)


def _parameters(operation: Operation) -> Iterator[tuple[str, str]]:
    for name, parameter in operation.query.items():
        yield f"`?{name}`", _meaning(parameter["description"], parameter["schema"], parameter.get("required", False))
    body = operation.body or {}
    for name, schema in body.get("properties", {}).items():
        yield f"`{name}` in the JSON body", _meaning(schema["description"], schema, name in body.get("required", ()))


def _meaning(description: str, schema: Node, is_required: bool) -> str:
    default = f". Default: `{schema['default']}`" if "default" in schema else ""
    return description + (". Required" if is_required else default)
