"""What the runs of the examples share: nodes as processes, their faults, and the report."""

import random
import signal
import socket
import subprocess
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager

DEADLINE = 120

# What a run has checked, and whether the check has passed.
Claims = Iterator[tuple[str, bool]]


class Node:
    """A process that answers each line with a line."""

    def __init__(self, stack: ExitStack, *argv: object) -> None:
        self.argv = [str(word) for word in argv]
        self.start()
        stack.callback(self.kill)

    def start(self) -> None:
        self.process = subprocess.Popen(self.argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def ask(self, line: str) -> str | None:
        """The answer. None if the command has failed, or the process has died."""
        # Another thread may restart the node meanwhile.
        process = self.process
        assert process.stdin and process.stdout
        self.last = ""
        try:
            process.stdin.write(f"{line}\n".encode())
        except BrokenPipeError:
            return None
        self.last = process.stdout.readline().decode().strip()
        return self.last.removeprefix("ok ") if self.last.startswith("ok ") else None

    def insist(self, line: str) -> str:
        end = time.monotonic() + DEADLINE
        while (answer := self.ask(line)) is None:
            assert self.process.poll() is None and time.monotonic() < end, f"{self.argv}: {line}: {self.last}"
        return answer


@contextmanager
def killing(victims: list[Node], luck: random.Random) -> Iterator[None]:
    """Kills the nodes at a random moment during the block, or at its end, and restarts them."""

    def kill() -> None:
        for victim in victims:
            victim.kill()

    timer = threading.Timer(luck.expovariate(50), kill)
    timer.start()
    yield
    timer.join()
    for victim in victims:
        victim.start()


@contextmanager
def frozen(victims: list[Node]) -> Iterator[None]:
    """Pauses the nodes for the whole block. Their connections stay open, as if their network were cut."""
    for victim in victims:
        victim.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for victim in victims:
            victim.process.send_signal(signal.SIGCONT)


@contextmanager
def freezing(victims: list[Node], luck: random.Random, seconds: float) -> Iterator[None]:
    """Pauses the nodes for so many seconds, from a random moment during the block. The block may call the victims."""

    def freeze() -> None:
        with frozen(victims):
            time.sleep(seconds)

    timer = threading.Timer(luck.expovariate(50), freeze)
    timer.start()
    yield
    timer.join()


def free_address() -> str:
    """Below the ports of outgoing connections, so that none takes it during a restart."""
    while True:
        with closing(socket.socket()) as probe:
            port = random.randrange(12_000, 20_000)
            if probe.connect_ex(("127.0.0.1", port)):
                return f"127.0.0.1:{port}"


def report(example: str, claims: Iterable[tuple[str, bool]]) -> list[bool]:
    """Prints each claim as soon as it is checked."""
    results = []
    for claim, holds in claims:
        print(f"{'ok  ' if holds else 'FAIL'} {example}: {claim}", flush=True)
        results.append(holds)
    return results


def conclude(results: list[bool]) -> int:
    """Prints the last line, "N passed, M failed", and returns the exit code."""
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return int(not all(results))
