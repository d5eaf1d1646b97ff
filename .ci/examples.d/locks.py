"""Runs the example `locks` through kills, freezes and two restores of one backup, with clients outside the cluster.

The last line is "N passed, M failed". Usage: locks.py DIRECTORY_OF_THE_EXAMPLES [SECONDS [SEED]]
"""

import itertools
import json
import random
import socket
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness import DEADLINE, Claims, Node, conclude, free_address, frozen, report

CLIENTS = 6
WATCHERS = 3
LOCKS = ("door", "safe")
TTL = 1.5
MAX_TTL = 10
RESTORES = 2
# A client tries another node after this time.
PATIENCE = 0.5
# A watch on a node without a majority must end within this time.
WATCH_LIMIT = 10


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


def send(connection: socket.socket, request: object) -> None:
    connection.sendall(f"{json.dumps(request)}\n".encode())


def ask(addresses: list[str], luck: random.Random, request: object) -> dict[str, Any]:
    """Sends the request to random nodes until one answers, and returns the first line."""
    end = time.monotonic() + DEADLINE
    while time.monotonic() < end:
        with suppress(OSError, ValueError), closing(connect(addresses, luck)) as connection:
            send(connection, request)
            answer: dict[str, Any] = json.loads(connection.makefile().readline())
            if "Error" not in answer:
                return answer
        time.sleep(0.02)
    raise TimeoutError(f"no node has answered {request}")


class Client:
    """Sends each request to a random node, and repeats the request until a node answers."""

    def __init__(self, addresses: list[str], seed: float) -> None:
        self._addresses = addresses
        self._luck = random.Random(seed)
        self._sequences = itertools.count(1)
        self._session = ask(addresses, self._luck, "Open")["Opened"]

    def hold_until(self, is_over: threading.Event) -> list[Hold]:
        holds: list[Hold] = []
        while not is_over.is_set():
            holds += self._hold(f"lease-{self._luck.getrandbits(48)}", self._luck.choice(LOCKS), is_over)
        return holds

    def hold_longest(self, lock: str) -> Hold:
        """Acquires the lock as early as possible, and relies on it for the longest time to live."""
        lease = f"lease-{self._luck.getrandbits(48)}"
        valid_until = time.monotonic() + MAX_TTL
        self._do("Grant", lease=lease, ttl_millis=1000 * MAX_TTL)

        while (reply := self._do("Acquire", lease=lease, lock=lock)) == "Waiting":
            time.sleep(0.2)
            valid_until = time.monotonic() + MAX_TTL
            self._do("Renew", lease=lease)
        assert isinstance(reply, dict), f"a renewed lease has ended: {reply}"
        return Hold(time.monotonic(), valid_until, lock, reply["Held"]["token"])

    def _hold(self, lease: str, lock: str, is_over: threading.Event) -> list[Hold]:
        valid_until = time.monotonic() + TTL
        granted = self._do("Grant", lease=lease, ttl_millis=round(1000 * TTL))
        assert granted in ("Done", "SessionEnded"), f"the grant of a new lease was applied twice: {granted}"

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
            if (renewed := self._renew(lease)) is None:
                break
            valid_until = renewed

        ended = min(time.monotonic(), valid_until)
        self._do("Release", lease=lease, lock=lock)
        return [Hold(began, ended, lock, reply["Held"]["token"])]

    def _renew(self, lease: str) -> float | None:
        """Returns until when the lease is valid."""
        sent = time.monotonic()
        return sent + TTL if self._do("Renew", lease=lease) == "Done" else None

    def _do(self, name: str, **fields: object) -> object:
        request = {"session": self._session, "sequence": next(self._sequences)}
        answer = ask(self._addresses, self._luck, {"Do": {"id": request, "operation": {name: fields}}})
        if answer.get("TooOld") != "SessionEnded":
            return answer["Reply"]

        self._session = ask(self._addresses, self._luck, "Open")["Opened"]
        return "SessionEnded"


@dataclass
class Stretch:
    """The events that a watcher has received since it last read the holders."""

    start: int
    events: list[dict[str, Any]] = field(default_factory=list)

    def position(self) -> int:
        return self.events[-1]["number"] if self.events else self.start

    def has_gap(self) -> bool:
        return self.position() != self.start + len(self.events)


def watch(addresses: list[str], seed: float, is_over: threading.Event) -> list[Stretch]:
    """Collects the events, and resumes at another node whenever a connection is broken or silent."""
    luck = random.Random(seed)
    stretches = [Stretch(0)]

    while not is_over.wait(0.02):
        with suppress(OSError, ValueError), closing(connect(addresses, luck)) as connection:
            send(connection, {"Watch": {"after": stretches[-1].position()}})
            for line in map(json.loads, connection.makefile()):
                if "PositionLost" in line:
                    stretches.append(Stretch(last_event(addresses, luck)))
                elif "number" in line:
                    stretches[-1].events.append(line)
    return stretches


def last_event(addresses: list[str], luck: random.Random) -> int:
    return int(ask(addresses, luck, "Holders")["last_event"])


def watch_ends_without(others: list[Node], address: str, luck: random.Random) -> bool:
    """Whether a running watch at the address reports an error when the other nodes fall silent."""
    position = last_event([address], luck)

    with suppress(TimeoutError), closing(connect([address], luck)) as connection:
        connection.settimeout(WATCH_LIMIT)
        send(connection, {"Watch": {"after": position}})
        lines = map(json.loads, connection.makefile())
        if "Error" in next(lines):
            return False

        with frozen(others):
            end = time.monotonic() + WATCH_LIMIT
            return any("Error" in line for line in itertools.takewhile(lambda _: time.monotonic() < end, lines))
    return False


def disturb(nodes: list[Node], luck: random.Random, seconds: float) -> int:
    """Kills or freezes one node or all nodes, again and again. Returns the number of faults."""
    end = time.monotonic() + seconds
    faults = 0

    while time.monotonic() < end:
        time.sleep(luck.uniform(1, 3))
        victims = nodes if faults % 5 == 4 else [luck.choice(nodes)]
        is_kill = luck.random() < 0.5
        pause = luck.uniform(0, 2 * TTL)

        if is_kill:
            for victim in victims:
                victim.kill()
            time.sleep(pause)
            for victim in victims:
                victim.start()
        else:
            with frozen(victims):
                time.sleep(pause)
        faults += 1
    return faults


def restore(stack: ExitStack, program: Path, home: Path, addresses: list[str], backup: Path) -> list[Node]:
    founder = f"1={free_address()}"
    nodes = [Node(stack, program, 1, home / "1", founder, addresses[0], backup)]
    nodes[0].insist("leader")
    # Only the first start needs the backup.
    nodes[0].argv.pop()

    for number in (2, 3):
        nodes.append(Node(stack, program, number, home / str(number), founder, addresses[number - 1]))
        nodes[0].insist(f"add {number}")
    return nodes


def check_isolation(nodes: list[Node], addresses: list[str], luck: random.Random) -> Claims:
    for role, offset in (("leader", 0), ("follower", 1)):
        at = (int(nodes[0].insist("leader")) - 1 + offset) % len(nodes)
        others = nodes[:at] + nodes[at + 1 :]
        yield f"a watch ends on a {role} without a majority", watch_ends_without(others, addresses[at], luck)


def check_holds(holds: list[Hold], faults: int) -> Claims:
    holds = sorted(hold for hold in holds if hold.began < hold.ended)
    locks = {hold.lock for hold in holds}
    pairs = [pair for lock in locks for pair in itertools.pairwise(hold for hold in holds if hold.lock == lock)]

    are_apart = all(earlier.ended <= later.began for earlier, later in pairs)
    yield f"none of {len(holds)} holds overlaps another, through {faults} faults", are_apart and len(pairs) > faults
    yield "the tokens of each lock rise", all(earlier.token < later.token for earlier, later in pairs)


def check_watchers(seen: list[list[Stretch]]) -> Claims:
    yield "each watcher has learned of each restore", all(len(stretches) == RESTORES + 1 for stretches in seen)

    stretches = list(itertools.chain(*seen))
    yield "each watch continues without a gap", all(stretch.events and not stretch.has_gap() for stretch in stretches)

    events = [event for stretch in stretches for event in stretch.events]
    by_number = {event["number"]: event for event in events}
    are_equal = all(event == by_number[event["number"]] for event in events)
    yield f"each of {len(by_number)} numbers stands for one event", are_equal and len(events) > len(by_number)


def play(program: Path, home: Path, seconds: float, luck: random.Random) -> Claims:
    founders = ",".join(f"{number}={free_address()}" for number in (1, 2, 3))
    addresses = [free_address() for _ in range(3)]
    backup = home / "backup"
    is_over = threading.Event()

    with ThreadPoolExecutor(CLIENTS + WATCHERS) as pool, ExitStack() as stack:
        stack.callback(is_over.set)
        nodes = [Node(stack, program, at + 1, home / str(at), founders, addresses[at]) for at in range(3)]
        clients = [pool.submit(Client(addresses, luck.random()).hold_until, is_over) for _ in range(CLIENTS)]
        watchers = [pool.submit(watch, addresses, luck.random(), is_over) for _ in range(WATCHERS)]

        yield from check_isolation(nodes, addresses, luck)
        answer = ask(addresses, luck, {"Watch": {"after": 1 << 60}})
        yield "a watcher that is ahead of the state gets an error", answer == {"PositionLost": "Ahead"}

        faults = disturb(nodes, luck, seconds / 4)
        luck.choice(nodes).insist(f"backup {backup}")
        faults += disturb(nodes, luck, seconds / 4)

        holds = []
        for number in range(RESTORES):
            # The backup lacks this hold, which outlasts its cluster.
            lock = f"vault-{number}"
            holds.append(Client(addresses, luck.random()).hold_longest(lock))
            for node in nodes:
                node.kill()

            nodes = restore(stack, program, home / f"restore-{number}", addresses, backup)
            holds.append(Client(addresses, luck.random()).hold_longest(lock))
            faults += disturb(nodes, luck, seconds / 4)

        is_over.set()
        holds += [hold for client in clients for hold in client.result()]
        # A watch ends with its connection.
        for node in nodes:
            node.kill()
        seen = [watcher.result() for watcher in watchers]

    yield from check_holds(holds, faults)
    yield from check_watchers(seen)


def main() -> int:
    seconds = float(sys.argv[2]) if sys.argv[2:] else 120
    seed = int(sys.argv[3]) if sys.argv[3:] else random.randrange(1 << 30)
    print(f"seed {seed}")

    with tempfile.TemporaryDirectory() as home:
        return conclude(report("locks", play(Path(sys.argv[1]) / "locks", Path(home), seconds, random.Random(seed))))


if __name__ == "__main__":
    sys.exit(main())
