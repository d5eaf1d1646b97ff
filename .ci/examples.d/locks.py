"""Runs the example `locks` through kills and freezes, with clients outside the cluster.

The last line is "N passed, M failed". Usage: locks.py DIRECTORY_OF_THE_EXAMPLES [SECONDS [SEED]]
"""

import itertools
import json
import random
import signal
import socket
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import DEADLINE, Node, free_address

CLIENTS = 6
WATCHERS = 3
LOCKS = ("door", "safe")
TTL = 1.5
# A client tries another node after this time.
PATIENCE = 0.5


@dataclass(frozen=True, order=True)
class Hold:
    """The time in which a client was entitled to rely on a lock."""

    began: float
    ended: float
    lock: str
    token: int


def connect(addresses: list[str], luck: random.Random) -> socket.socket:
    host, port = luck.choice(addresses).split(":")
    return socket.create_connection((host, int(port)), PATIENCE)


class Client:
    """Sends each request to a random node, and repeats the request until a node answers."""

    def __init__(self, addresses: list[str], seed: float) -> None:
        self._addresses = addresses
        self._luck = random.Random(seed)
        self._sequences = itertools.count(1)
        self._session = self._ask({"Open": {"random": self._luck.getrandbits(48)}})["Opened"]

    def hold_until(self, is_over: threading.Event) -> list[Hold]:
        holds: list[Hold] = []
        while not is_over.is_set():
            holds += self._hold(f"lease-{self._luck.getrandbits(48)}", self._luck.choice(LOCKS), is_over)
        return holds

    def _hold(self, lease: str, lock: str, is_over: threading.Event) -> list[Hold]:
        valid_until = time.monotonic() + TTL
        granted = self._do("Grant", lease=lease, ttl_millis=round(1000 * TTL))
        assert granted == "Done", f"the grant of a new lease was applied twice: {granted}"

        while (reply := self._do("Acquire", lease=lease, lock=lock)) == "Waiting" and not is_over.wait(0.05):
            valid_until = self._renew(lease) or valid_until
        if not isinstance(reply, dict):
            return []

        began = time.monotonic()
        if self._luck.random() < 0.1:
            # The client forgets the lock, so the service must wait for the end of the lease.
            return [Hold(began, valid_until, lock, reply["Held"]["token"])]

        # Some holds last longer than the time to live.
        for _ in range(self._luck.choice([0] * 18 + [1, 12])):
            is_over.wait(0.2)
            valid_until = self._renew(lease) or valid_until

        ended = min(time.monotonic(), valid_until)
        self._do("Release", lease=lease, lock=lock)
        return [Hold(began, ended, lock, reply["Held"]["token"])]

    def _renew(self, lease: str) -> float | None:
        """Returns until when the lease is valid."""
        sent = time.monotonic()
        return sent + TTL if self._do("Renew", lease=lease) == "Done" else None

    def _do(self, name: str, **fields: object) -> object:
        request = {"session": self._session, "sequence": next(self._sequences)}
        return self._ask({"Do": {"id": request, "operation": {name: fields}}})["Reply"]

    def _ask(self, request: dict[str, Any]) -> dict[str, Any]:
        end = time.monotonic() + DEADLINE
        while time.monotonic() < end:
            with suppress(OSError, ValueError), closing(connect(self._addresses, self._luck)) as connection:
                connection.sendall(f"{json.dumps(request)}\n".encode())
                answer: dict[str, Any] = json.loads(connection.makefile().readline())
                if "Error" not in answer:
                    return answer
            time.sleep(0.02)
        raise TimeoutError(f"no node has answered {request}")


def watch(addresses: list[str], seed: float, events: list[dict[str, Any]], is_over: threading.Event) -> None:
    """Collects the events, and resumes at another node whenever a connection is broken or silent."""
    luck = random.Random(seed)
    while not is_over.wait(0.02):
        with suppress(OSError, ValueError), closing(connect(addresses, luck)) as connection:
            connection.sendall(f"{json.dumps({'Watch': {'after': len(events)}})}\n".encode())
            events.extend(json.loads(line) for line in connection.makefile())


def disturb(nodes: list[Node], luck: random.Random, seconds: float) -> int:
    """Kills or freezes one node or all nodes, again and again. Returns the number of faults."""
    end = time.monotonic() + seconds
    faults = 0

    while time.monotonic() < end:
        time.sleep(luck.uniform(1, 3))
        victims = nodes if faults % 5 == 4 else [luck.choice(nodes)]
        is_kill = luck.random() < 0.5

        for victim in victims:
            victim.process.send_signal(signal.SIGKILL if is_kill else signal.SIGSTOP)
        time.sleep(luck.uniform(0, 2 * TTL))
        for victim in victims:
            victim.process.send_signal(signal.SIGCONT)
            if is_kill:
                victim.kill()
                victim.start()
        faults += 1
    return faults


def play(program: Path, home: Path, seconds: float, luck: random.Random) -> Iterator[tuple[str, bool]]:
    founders = ",".join(f"{number}={free_address()}" for number in (1, 2, 3))
    addresses = [free_address() for _ in range(3)]
    seen: list[list[dict[str, Any]]] = [[] for _ in range(WATCHERS)]
    is_over = threading.Event()

    with ExitStack() as stack:
        nodes = [Node(stack, program, at + 1, home / str(at), founders, addresses[at]) for at in range(3)]
        pool = stack.enter_context(ThreadPoolExecutor(CLIENTS + WATCHERS))
        stack.callback(is_over.set)

        clients = [pool.submit(Client(addresses, luck.random()).hold_until, is_over) for _ in range(CLIENTS)]
        watchers = [pool.submit(watch, addresses, luck.random(), events, is_over) for events in seen]
        faults = disturb(nodes, luck, seconds)

        is_over.set()
        holds = sorted(hold for client in clients for hold in client.result() if hold.began < hold.ended)
        for watcher in watchers:
            watcher.result()

    pairs = [pair for lock in LOCKS for pair in itertools.pairwise(hold for hold in holds if hold.lock == lock)]
    are_apart = all(earlier.ended <= later.began for earlier, later in pairs)
    yield f"none of {len(holds)} holds overlaps another, through {faults} faults", are_apart and len(pairs) > faults
    yield "the tokens of each lock rise", all(earlier.token < later.token for earlier, later in pairs)

    common = min(map(len, seen))
    are_equal = all(events[:common] == seen[0][:common] for events in seen)
    has_no_gap = all(event.get("number") == number for events in seen for number, event in enumerate(events, 1))
    yield f"all watchers have the same {common} events, without a gap", are_equal and has_no_gap and common > faults


def main() -> bool:
    seconds = float(sys.argv[2]) if sys.argv[2:] else 120
    seed = int(sys.argv[3]) if sys.argv[3:] else random.randrange(1 << 30)
    print(f"seed {seed}")

    results = []
    with tempfile.TemporaryDirectory() as home:
        for claim, holds in play(Path(sys.argv[1]) / "locks", Path(home), seconds, random.Random(seed)):
            print(f"{'ok  ' if holds else 'FAIL'} locks: {claim}", flush=True)
            results.append(holds)

    print(f"{sum(results)} passed, {results.count(False)} failed")
    return not all(results)


if __name__ == "__main__":
    sys.exit(main())
