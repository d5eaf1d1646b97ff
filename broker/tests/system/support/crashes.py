"""Finds crashes of Flotilla's programs: panics, and exits of a server that the test neither caused nor declared.

A stage checks every run of its processes when the stage ends, so a restart cannot hide a crash.
"""

import itertools
import signal
import subprocess
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

PROGRAMS = {"flotilla", "broker", "manager", "atm"}
SERVER_COMMANDS = (["serve"], ["dev"], ["link", "run"])
# The last marker is how `flotilla dev` reports the exit of a node, which is no process of the stage.
CRASH_MARKERS = ("panicked at", "has overflowed its stack", " exited unexpectedly (")
CRASH_SIGNALS = {signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV}
STOP_SIGNALS = {signal.SIGINT, signal.SIGTERM}

# Commands do not belong to a stage, so the next stage that ends reports their crashes.
_crashed_commands: list[str] = []


class Crashed(AssertionError):
    """A program has crashed during a test."""


@dataclass
class Run:
    """One run of a process, from its start to its exit."""

    argv: Sequence[str]
    child: subprocess.Popen[bytes]
    # The signals that the test sent while the process was alive.
    signals: set[int] = field(default_factory=set)
    # A negative code stands for a signal, as in `subprocess`.
    expected_codes: set[int] = field(default_factory=set)

    def has_crashed(self) -> bool:
        """Whether the exit is unexpected. Only a client may end by itself."""
        code = self.child.returncode
        if code in self.expected_codes or -code in self.signals:
            return False

        if _is_server(self.argv):
            return not (code == 0 and self.signals & STOP_SIGNALS)
        return bool(_our_command(self.argv)) and -code in CRASH_SIGNALS


def in_runs(name: str, runs: Sequence[Run]) -> Iterator[str]:
    """Describes each unexpected exit of a process. All runs must have ended."""
    for number, run in enumerate(runs, 1):
        if run.has_crashed():
            how = _describe(run.child.returncode)
            yield f"{name} ended with {how} in run {number} of {len(runs)}, which the test neither caused nor declared"


def in_log(log: Path, expected: Collection[str]) -> Iterator[str]:
    """Describes each crash that a log reports, except in lines that contain one of the `expected` texts."""
    with open(log, encoding="utf-8", errors="replace") as lines:
        yield from _in_lines(log.name, lines, expected)


def note_command(done: subprocess.CompletedProcess[str]) -> None:
    """Remembers if a command has crashed. A test that expects a refusal, or that retries, would not notice."""
    if command := " ".join(_our_command(done.args)):
        name = f"`{command:.200}`"
        _crashed_commands.extend(_in_lines(name, done.stderr.splitlines(), ()))
        if -done.returncode in CRASH_SIGNALS:
            _crashed_commands.append(f"{name} ended with {_describe(done.returncode)}")


def take_crashed_commands() -> Iterator[str]:
    while _crashed_commands:
        yield _crashed_commands.pop(0)


def _in_lines(source: str, lines: Iterable[str], expected: Collection[str]) -> Iterator[str]:
    # Rust prints the message of a panic on the line after its location.
    for number, (line, following) in enumerate(itertools.pairwise(itertools.chain(lines, [""])), 1):
        if any(marker in line for marker in CRASH_MARKERS) and not any(text in line for text in expected):
            yield f"{source}, line {number}: {line.strip():.400} {following.strip():.400}"


def _our_command(argv: Sequence[str]) -> list[str]:
    """The name and arguments of Flotilla's program, without wrappers such as `unshare`. Empty for other programs."""
    for position, word in enumerate(argv):
        path = Path(word)
        if path.name in PROGRAMS and (position == 0 or path.is_file()):
            return [path.name, *argv[position + 1 :]]
    return []


def _is_server(argv: Sequence[str]) -> bool:
    command = _our_command(argv)
    return command[:1] == ["atm"] or any(command[1 : 1 + len(words)] == words for words in SERVER_COMMANDS)


def _describe(code: int) -> str:
    return f"exit code {code}" if code >= 0 else f"signal {-code} ({signal.strsignal(-code)})"
