"""Checks the OpenAPI documents, and real requests and responses against them."""

import json
import re
from collections.abc import Iterable, Iterator
from functools import cache
from typing import NamedTuple
from urllib.parse import parse_qs

from jsonschema import Draft202012Validator
from openapi_spec_validator import OpenAPIV31SpecValidator

from . import openapi
from .openapi import Node, Operation

JSON = "application/json"
# Below this path, a manager passes on the responses of a broker.
RELAY = "/v1/data"


class Exchange(NamedTuple):
    """A request, and the response to it."""

    program: str
    method: str
    target: str
    body: bytes | None
    status: int
    media_type: str
    text: str


def document_problems(program: str, text: str) -> list[str]:
    document = openapi.parse(text)
    errors = list(OpenAPIV31SpecValidator(document).iter_errors())
    # That validator does not look into the schemas of request bodies.
    bodies = (operation.body for operation in openapi.operations_of(program, document) if operation.body)
    schemas = Draft202012Validator(Draft202012Validator.META_SCHEMA)
    errors += [error for body in bodies for error in schemas.iter_errors(body)]
    return [error.message[:200] for error in errors]


def violations(exchanges: Iterable[Exchange]) -> list[str]:
    return sorted({problem for exchange in exchanges for problem in _check(exchange)})


def _check(exchange: Exchange) -> Iterator[str]:
    program, method, target, _, status, media_type, _ = exchange
    path = target.partition("?")[0]
    subject = next((subject for subject in openapi.operations() if _matches(subject, f"{program} {method} {path}")), "")
    if not subject:
        yield f"{program} {method} {path}: undocumented route"
        return
    operation = openapi.operations()[subject]
    yield from (f"{subject} {status}: {problem}" for problem in _check_response(operation, exchange))
    if path.startswith(f"{RELAY}/"):
        if media_type == JSON:
            yield from _check(exchange._replace(program="broker", target=target.removeprefix(RELAY)))
    elif status < 300:
        yield from (f"{subject} request: {problem}" for problem in _check_request(operation, exchange))


def _matches(subject: str, request: str) -> bool:
    return bool(re.fullmatch(re.sub(r"\{\w+\}", "[^/]+", subject.replace("{path}", ".+")), request))


def _check_request(operation: Operation, exchange: Exchange) -> Iterator[str]:
    """The document must allow what the server has accepted."""
    sent = parse_qs(exchange.target.partition("?")[2], keep_blank_values=True).keys()
    required = {name for name, parameter in operation.query.items() if parameter.get("required")}
    yield from (f"undocumented parameter {name}" for name in sent - operation.query.keys())
    yield from (f"the parameter {name} is not required" for name in required - sent)
    if operation.body:
        yield from _check_json(operation.program, operation.body, exchange.body or b"null")


def _check_response(operation: Operation, exchange: Exchange) -> Iterator[str]:
    response = operation.responses.get(str(exchange.status)) or operation.responses.get(f"{exchange.status // 100}XX")
    if not response:
        yield "undocumented status"
    elif exchange.media_type not in response["content"]:
        yield f"undocumented media type {exchange.media_type}"
    elif exchange.media_type == JSON:
        yield from _check_json(operation.program, response["content"][JSON]["schema"], exchange.text)


def _check_json(program: str, schema: Node, text: str | bytes) -> Iterator[str]:
    validator = Draft202012Validator({**_closed(schema), "components": _components(program)})
    for error in validator.iter_errors(json.loads(text)):
        yield f"{re.sub(r'[0-9]+]', ']', error.json_path)}: {error.message[:200]}"


@cache
def _components(program: str) -> Node:
    schemas = openapi.document(program)["components"]["schemas"]
    return {"schemas": {name: _closed_within(schema) for name, schema in schemas.items()}}


def _closed(schema: Node | bool) -> Node:
    """The documents let clients expect further keys from later releases. This release must have none."""
    return {"unevaluatedProperties": False, **_closed_within(schema)} if isinstance(schema, dict) else schema


def _closed_within(schema: Node) -> Node:
    """A shared schema is closed only where it is used, because `allOf` may add keys to it."""
    inner = {key: _closed(schema[key]) for key in ("items", "additionalProperties") if key in schema}
    if "properties" in schema:
        inner["properties"] = {name: _closed(value) for name, value in schema["properties"].items()}
    return {**schema, **inner}
