"""Runs the examples `sqlite` and `shards` as processes, and kills them. The last line is "N passed, M failed".

Usage: kills.py DIRECTORY_OF_THE_EXAMPLES [SEED]
"""

import random
import shutil
import socket
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

DEADLINE = 120
KEYS = 12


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
        assert self.process.stdin and self.process.stdout
        try:
            self.process.stdin.write(f"{line}\n".encode())
        except BrokenPipeError:
            return None
        self.last = self.process.stdout.readline().decode().strip()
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


def free_address() -> str:
    """Below the ports of outgoing connections, so that none takes it during a restart."""
    while True:
        with closing(socket.socket()) as probe:
            port = random.randrange(12_000, 20_000)
            if probe.connect_ex(("127.0.0.1", port)):
                return f"127.0.0.1:{port}"


def refuses_damaged(program: Path, backup: Path, founder: str) -> bool:
    content = bytearray(backup.read_bytes())
    content[len(content) // 2] ^= 1
    damaged = backup.with_name("damaged.backup")
    damaged.write_bytes(content)

    argv = [str(program), "1", str(backup.with_name("refused")), founder, str(damaged)]
    ended = subprocess.run(argv, input="", capture_output=True, text=True, timeout=DEADLINE, check=False)
    return ended.returncode == 1 and "Damaged" in ended.stderr


def ledger(program: Path, home: Path, luck: random.Random) -> Iterator[tuple[str, bool]]:
    (home / "1").mkdir()
    with closing(sqlite3.connect(home / "1/ledger.db")) as existing:
        existing.executescript("CREATE TABLE payments (id INTEGER PRIMARY KEY, cents)")
        existing.executescript("INSERT INTO payments VALUES (0, 7)")
    backup, paid, founder = home / "backup.db", 0, f"1={free_address()}"
    with ExitStack() as stack:
        nodes = [Node(stack, program, number, home / str(number), founder) for number in (1, 2, 3)]
        for number in (2, 3):
            nodes[0].insist(f"add {number}")
        for kill in range(12):
            victims = nodes if kill % 4 == 3 else [luck.choice(nodes)]
            client, payments = luck.choice(nodes), range(paid + 1, paid + 21)
            with killing(victims, luck):
                unknown = [number for number in payments if client.ask(f"pay {number} 1") is None]
            for number in unknown:
                client.insist(f"pay {number} 1")
            paid = payments[-1]
        total = f"{paid + 1} {paid + 7}"
        yield "each node has the first row, and each payment once", all(it.insist("total") == total for it in nodes)
        nodes[1].insist(f"backup {backup}")
        nodes[1].insist(f"pay {paid + 1} 1")
    yield "a damaged backup is refused", refuses_damaged(program, backup, founder)
    for number in (1, 2, 3):
        shutil.rmtree(home / str(number))
    with ExitStack() as stack:
        first = Node(stack, program, 1, home / "1", founder, backup)
        second = Node(stack, program, 2, home / "2", founder)
        first.insist("add 2")
        yield "a new cluster begins with the backup", second.insist("total") == total


def shards(program: Path, home: Path, luck: random.Random) -> Iterator[tuple[str, bool]]:
    numbers = (1, 2, 3, 4)
    founders = ",".join(f"{number}={free_address()}" for number in numbers)
    least, most = [0] * KEYS, [0] * KEYS
    with ExitStack() as stack:
        nodes = {number: Node(stack, program, number, home / str(number), founders) for number in numbers}

        def add() -> None:
            for key in luck.sample(range(KEYS), KEYS // 2):
                most[key] += 1
                least[key] += luck.choice(list(nodes.values())).ask(f"add {key} 1") is not None

        def with_a_kill(number: int, line: str) -> None:
            with killing([nodes[number]], luck):
                nodes[number].ask(line)
            nodes[number].insist(line)
            add()

        hosts = {}
        for at in (0, *luck.sample(range(1, KEYS), 2)):
            founder, *others = hosts[at] = luck.sample(numbers, 3)
            with_a_kill(founder, f"split {at}")
            for number in others:
                with_a_kill(number, f"take {at} 0")
        for _ in range(6):
            at = luck.choice(list(hosts))
            (to,), source = set(numbers) - set(hosts[at]), hosts[at].pop(luck.randrange(3))
            with_a_kill(to, f"take {at} {source}")
            hosts[at].append(to)
            with killing([luck.choice(list(nodes.values()))], luck):
                add()
        with killing(list(nodes.values()), luck):
            pass
        counts = [int(nodes[1].insist(f"add {key} 0")) for key in range(KEYS)]
    fits = all(low <= count <= high for low, count, high in zip(least, counts, most, strict=True))
    yield f"after 2 splits and 6 moves, the counts have all {sum(least)} acknowledged additions", fits and any(least)


def main() -> bool:
    examples, seed = Path(sys.argv[1]), int(sys.argv[2]) if sys.argv[2:] else random.randrange(1 << 30)
    print(f"seed {seed}")
    results = []
    for name, play in (("sqlite", ledger), ("shards", shards)):
        with tempfile.TemporaryDirectory() as home:
            for claim, holds in play(examples / name, Path(home), random.Random(seed)):
                print(f"{'ok  ' if holds else 'FAIL'} {name}: {claim}", flush=True)
                results.append(holds)
    print(f"{sum(results)} passed, {results.count(False)} failed")
    return not all(results)


if __name__ == "__main__":
    sys.exit(main())
