"""The page of HTTP endpoints."""

from collections.abc import Iterator

from .. import routes
from ..recording import Name
from .markdown import code, table

INTRODUCTION = """\
# HTTP endpoints

Each `GET` endpoint also accepts `HEAD`. A node that runs with `--certs` serves HTTPS.
[json.txt](../../.ci/e2e.d/interface/recorded/json.txt) lists the keys of each JSON response."""
SECTIONS = {
    "broker": """\
## Broker

A broker serves these on its `--http` address, for all partitions of the cluster. Errors are JSON: `{"error": "..."}`.
Until `manager access on`, anyone may call every endpoint. From then on a client authenticates over TLS, with a
certificate, a password (Basic) or a token (Bearer), and needs the ACL in the last column.""",
    "manager": """\
## Manager

Any manager serves these on its `--http` address. Errors and the results of changes are plain text. A change that is
refused gets 409, and one that the managers cannot decide now gets 503.

The admin token permits everything. Send it as `Authorization: Bearer TOKEN`; it is in the manager's `--token-file`, by
default `admin-token` in its data directory. Users authenticate over TLS, with a certificate or a password (Basic).
A request without valid credentials gets 401, and a user without authorization gets 403.

| caller | until `manager access on` | from then on |
|---|---|---|
| reader | anyone | the token, a node's certificate, or `describe` on the cluster |
| operator | the token | the token, or `alter` on the cluster |
| superuser | the token | the token, or a superuser |""",
}


def page(names: set[Name]) -> Iterator[str]:
    yield INTRODUCTION
    for program, introduction in SECTIONS.items():
        endpoints, parameters = [], []
        for subject, entry in routes.described().items():
            owner, route = subject.split(" ", 1)
            if owner == program:
                endpoints.append((code(route), entry.does, entry.access))
                rows = [(f"`?{name}`", meaning) for name, meaning in entry.query.items()]
                rows += [(f"`{name}` in the JSON body", meaning) for name, meaning in entry.body.items()]
                parameters += [("" if number else code(route), *row) for number, row in enumerate(rows)]
        yield introduction
        yield table(("request", "what it does", "who may call it"), endpoints)
        yield table(("request", "parameter", "meaning"), parameters)
    paths = {name.subject.split()[-1] for name in names if name.kind == "routes"}
    yield f"Anyone may `GET` the static files of the console: {code(*sorted(filter(routes.is_console_file, paths)))}."
