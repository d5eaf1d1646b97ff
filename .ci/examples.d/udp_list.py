"""Runs the example `udp_list` of raft-core through kills, freezes and a restore.

The last line is "N passed, M failed". Usage: udp_list.py DIRECTORY_OF_THE_EXAMPLES [SEED]
"""

import json
import random
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from harness import DEADLINE, Claims, Node, conclude, free_address, freezing, killing, report

CLIENTS = 3
FAULTS = 8
# The numbers that the clients append during each fault.
BATCH = 24


class Group:
    """Three nodes on new disks. With a backup, node 1 founds the group, and the other nodes join."""

    def __init__(self, stack: ExitStack, program: Path, home: Path, backup: Path | None) -> None:
        self._program = program
        self._addresses = [free_address() for _ in range(3)]
        home.mkdir()

        replicas = [self._insist("format", home / node, node) for node in "123"]
        names = [replicas[0], "2", "3"] if backup else replicas
        members = [f"{name}@{address}" for name, address in zip(names, self._addresses, strict=True)]

        self._nodes = []
        for node in "123":
            command = ["restore", backup] if backup and node == "1" else ["serve"]
            self._nodes.append(Node(stack, program, *command, home / node, node, *members))

        if backup:
            for replica, address in zip(replicas[1:], self._addresses[1:], strict=True):
                # After an unknown outcome, the read on the new node shows whether the node has joined.
                self._run("add", replica, self._addresses[0])
                self._insist("show", address)

    def append_under_faults(self, first: int, luck: random.Random) -> dict[int, int]:
        """Appends numbers from `first` on. Returns the position of each acknowledged number."""
        positions = {}
        for fault in range(FAULTS):
            victims = self._nodes if fault >= FAULTS - 2 else [self._nodes[fault % 3]]
            numbers = range(first + fault * BATCH, first + (fault + 1) * BATCH)

            disturbance = freezing(victims, luck, 1) if fault % 2 else killing(victims, luck)
            with ThreadPoolExecutor(CLIENTS) as pool, disturbance:
                answers = pool.map(lambda number: self._run("append", number, *self._addresses), numbers)
            for number, answer in zip(numbers, answers, strict=True):
                if answer:
                    positions[number] = int(answer.split()[-1])
        return positions

    def lists(self) -> list[str]:
        return [self._insist("show", address) for address in self._addresses]

    def _insist(self, *words: object) -> str:
        answer = self._run(*words)
        assert answer is not None, f"{words} has failed"
        return answer

    def _run(self, *words: object) -> str | None:
        argv = [str(word) for word in (self._program, *words)]
        ended = subprocess.run(argv, capture_output=True, text=True, timeout=DEADLINE, check=False)
        return None if ended.returncode else ended.stdout.strip()


def is_exact(shown: list[str], positions: dict[int, int]) -> bool:
    lists = [json.loads(text) for text in shown]
    are_placed = all(numbers[at : at + 1] == [number] for numbers in lists for number, at in positions.items())
    return are_placed and all(len(set(numbers)) == len(numbers) for numbers in lists) and len(positions) > FAULTS


def play(program: Path, home: Path, luck: random.Random) -> Claims:
    backup = home / "backup"

    with ExitStack() as stack:
        group = Group(stack, program, home / "old", None)
        positions = group.append_under_faults(0, luck)
        shown = group.lists()
        yield f"each node has all {len(positions)} acknowledged numbers once", is_exact(shown, positions)
        backup.write_text(luck.choice(shown))

    with ExitStack() as stack:
        group = Group(stack, program, home / "new", backup)
        positions |= group.append_under_faults(FAULTS * BATCH, luck)
        yield f"after a restore, each node has all {len(positions)} once", is_exact(group.lists(), positions)


def main() -> int:
    seed = int(sys.argv[2]) if sys.argv[2:] else random.randrange(1 << 30)
    print(f"seed {seed}")

    with tempfile.TemporaryDirectory() as home:
        return conclude(report("udp_list", play(Path(sys.argv[1]) / "udp_list", Path(home), random.Random(seed))))


if __name__ == "__main__":
    sys.exit(main())
