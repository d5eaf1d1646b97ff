"""The HTTP routes that a server has."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPResponse

from . import openapi
from .recording import Name


@dataclass(frozen=True)
class Server:
    """An HTTP port of a broker or a manager, on the loopback address."""

    program: str
    port: int
    token: str = ""

    def request(self, method: str, target: str, body: bytes | None = None) -> tuple[HTTPResponse, str]:
        connection = HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request(method, target, body, {"Authorization": f"Bearer {self.token}"} if self.token else {})
            response = connection.getresponse()
            return response, response.read().decode()
        finally:
            connection.close()


def is_console_file(route: str) -> bool:
    return "/files/" in route or ("." in route and not route.endswith("/openapi.yaml"))


def lists_parameters(program: str, method: str) -> bool:
    """A manager would ignore the unknown parameter of a change, and make the change."""
    return method == "GET" or program == "broker"


def discover(server: Server, paths: set[str]) -> Iterator[Name]:
    """Asks a server which of the paths it has, and with which methods and query parameters."""
    for path in paths:
        target = re.sub(r"\{\w+\}", "0", path)
        response, _ = server.request("OPTIONS", target)
        for method in set(re.findall(r"\w+", response.getheader("Allow", ""))) - {"HEAD"}:
            subject = f"{server.program} {method} {path}"
            yield Name("routes", subject, "exists")
            if lists_parameters(server.program, method):
                names = _parameters(server, method, target, subject)
                yield from (Name("routes", subject, f"?{name}") for name in names)


def _parameters(server: Server, method: str, target: str, subject: str) -> set[str]:
    """The error for an unknown parameter lists the known ones. A page that ignores those refuses an invalid value."""
    _, error = server.request(method, f"{target}?unknown=1")
    listed = re.search(r"unknown parameter.*? ((?:\w+, )*\w+)\W*$", error)
    if listed:
        return set(listed[1].split(", ")) - {"none"}

    described = openapi.operations().get(subject)
    names = described.query if described and method == "GET" else []
    return {name for name in names if f"invalid {name}" in server.request(method, f"{target}?{name}=%3F")[1]}
