"""Runs the example `sqlite` through kills, freezes and a restore. The last line is "N passed, M failed".

Usage: kills.py DIRECTORY_OF_THE_EXAMPLES [SEED]
"""

import random
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import chain
from pathlib import Path

from harness import DEADLINE, Claims, Node, conclude, free_address, freezing, killing, report


def refuses_damaged(program: Path, backup: Path, founder: str) -> bool:
    content = bytearray(backup.read_bytes())
    content[len(content) // 2] ^= 1
    damaged = backup.with_name("damaged.backup")
    damaged.write_bytes(content)

    argv = [str(program), "1", str(backup.with_name("refused")), founder, str(damaged)]
    ended = subprocess.run(argv, input="", capture_output=True, text=True, timeout=DEADLINE, check=False)
    return ended.returncode == 1 and "Damaged" in ended.stderr


def wait_for_contact(nodes: list[Node]) -> None:
    """Nodes 2 and 3 get a new port at each start. If both move unnoticed, only node 1 can introduce them again."""
    for node in nodes:
        node.insist("total")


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
        for fault in range(16):
            victims = nodes if fault % 4 == 3 else [luck.choice(nodes)]
            client, payments = luck.choice(nodes), range(paid + 1, paid + 21)
            with freezing(victims, luck, 1.5) if fault % 5 == 0 else killing(victims, luck):
                unknown = [number for number in payments if client.ask(f"pay {number} 1") is None]
            for number in unknown:
                client.insist(f"pay {number} 1")
            paid = payments[-1]
            wait_for_contact(nodes)
        total = f"{paid + 1} {paid + 7}"
        yield "each node has the first row, and each payment once", all(it.insist("total") == total for it in nodes)

        nodes[0].kill()
        shutil.rmtree(home / "1")
        learner = Node(stack, program, 1, home / "1", f"2={nodes[1].insist('address')}")
        nodes[1].insist("add 1")
        nodes[2].kill()
        yield "the founder returns as a learner with an empty disk, and votes again", learner.insist("total") == total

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


def tips(program: Path, home: Path, luck: random.Random) -> Claims:
    """A client with a session sends each tip to two nodes. The answer is the number of tips so far."""
    backup = home / "tips.backup"
    founder = f"1={free_address()}"
    answers = []

    with ExitStack() as stack:
        nodes = [Node(stack, program, number, home / f"old-{number}", founder) for number in (1, 2, 3)]
        for number in (2, 3):
            nodes[0].insist(f"add {number}")
        session = f"{nodes[0].insist('open 4711')} 4711"

        for sequence in range(1, 13):
            victims = nodes if sequence % 4 == 0 else [luck.choice(nodes)]
            first, second = luck.sample(nodes, 2)
            line = f"tip {session} {sequence} 5"
            with freezing(victims, luck, 1.5) if sequence % 6 == 0 else killing(victims, luck):
                attempt = first.ask(line)
            answers.append(attempt in (None, str(sequence)) and second.insist(line) == str(sequence))
            wait_for_contact(nodes)
        yield "a tip that is repeated at another node gets its first answer", all(answers)
        yield "each node has each tip once", all(it.insist("tips") == "12 60" for it in nodes)

        nodes[1].insist(f"backup {backup}")
        lost = f"{nodes[1].insist('open 1')} 1"

    with ExitStack() as stack:
        first = Node(stack, program, 1, home / "new-1", founder, backup)
        second = Node(stack, program, 2, home / "new-2", founder)
        first.insist("add 2")
        yield "a session survives a restore", second.insist(f"tip {session} 12 5") == "12"

        second.insist("open 2")
        has_ended = second.ask(f"tip {lost} 1 5") is None and "the session has ended" in second.last
        yield "a session that the restore has lost is refused", has_ended and second.insist("tips") == "12 60"


def main() -> int:
    examples, seed = Path(sys.argv[1]), int(sys.argv[2]) if sys.argv[2:] else random.randrange(1 << 30)
    print(f"seed {seed}")
    with tempfile.TemporaryDirectory() as home:
        runs = (run(examples / "sqlite", Path(home), random.Random(seed)) for run in (ledger, tips))
        return conclude(report("sqlite", chain.from_iterable(runs)))


if __name__ == "__main__":
    sys.exit(main())
