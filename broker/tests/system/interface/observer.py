"""Runs the commands and requests of the scenarios, and notes the names in their results.

A call is repeated until it has the expected status and all key paths in `filled`, so that the names do not depend on
timing. The `case` of a call keeps its names apart from those of other calls of the same command or route.
"""

import json
from collections.abc import Callable, Iterator

from until import until

from . import programs
from .conformance import JSON, Exchange
from .metrics import Metric
from .recording import Name
from .routes import Server, is_console_file

WITHIN = 60
# Objects whose keys are data.
MAPS = (".settings", ".chosen", ".restore.away", ".headers", ".marks", ".topics", ".next", ".results")


class NotYet(Exception):
    """A call has not had the expected result."""


class Observer:
    def __init__(self) -> None:
        self.names: set[Name] = set()
        self.metrics: dict[str, Metric] = {}
        # All of them, also those that had to be repeated.
        self.exchanges: set[Exchange] = set()

    def command(
        self, name: str, *arguments: object, case: str = "", status: int = 0, filled: str = "", before: tuple = ()
    ) -> str:
        """Runs a command, and returns its output. `before` are the arguments in front of the subcommand."""
        program, *words = name.split()

        def call() -> tuple[int, str, bool]:
            done = programs.call(program, *before, *words, *arguments)
            return done.returncode, done.stdout or done.stderr, "--json" in arguments and bool(done.stdout)

        return self._observe(name, case, call, status, filled)

    def request(
        self,
        server: Server,
        route: str,
        body: bytes | None = None,
        case: str = "",
        status: int = 200,
        filled: str = "",
        **segments: object,
    ) -> str:
        """Sends a request such as "GET /topics/{topic}/size?consumer=a", and returns the body of its response."""
        method, target = route.format(**segments).split()

        def call() -> tuple[int, str, bool]:
            response, text = server.request(method, target, body)
            media_type = response.getheader("Content-Type", "").partition(";")[0]
            if not is_console_file(route.partition("?")[0]):
                self.exchanges.add(Exchange(server.program, method, target, body, response.status, media_type, text))
            return response.status, text, media_type == JSON

        return self._observe(f"{server.program} {route.partition('?')[0]}", case, call, status, filled)

    def has_seen(self, subject: str, path: str) -> bool:
        """Whether the JSON of `subject` has had a key at or below `path`."""
        return any(name[:2] == ("json", subject) and name.text.startswith(path) for name in self.names)

    def _observe(
        self, name: str, case: str, call: Callable[[], tuple[int, str, bool]], status: int, filled: str
    ) -> str:
        subject = f"{name} ({case})" if case else name

        def attempt() -> tuple[str, set[str]]:
            actual, text, is_json = call()
            paths = {path for line in text.splitlines() if is_json for path in key_paths(json.loads(line))}
            keys = paths - {".[]"}
            if actual != status or not all(any(key.startswith(start) for key in keys) for start in filled.split()):
                raise NotYet(f"status {actual}: {text}")
            return text, paths

        what = f"{subject} has status {status}" + (f" and the keys {filled}" if filled else "")
        text, paths = until(what, attempt, WITHIN, ignoring=(NotYet, ConnectionError))
        self.names |= {Name("statuses", subject, str(status)), *(Name("json", subject, path) for path in paths)}
        return text


def key_paths(value: object, path: str = "") -> Iterator[str]:
    """The path of each key in a JSON value, in the notation of jq. A list at the top counts even if it is empty."""
    if isinstance(value, list):
        if not path:
            yield ".[]"
        for item in value:
            yield from key_paths(item, f"{path or '.'}[]")
    elif isinstance(value, dict):
        for key, item in value.items():
            inner = f"{path}.{'*' if path.endswith(MAPS) else key}"
            yield inner
            yield from key_paths(item, inner)
