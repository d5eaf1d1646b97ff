"""Runs the example `shards` through splits, moves, kills, freezes and a restore, with clients outside the cluster.

The last line is "N passed, M failed". Usage: shards.py DIRECTORY_OF_THE_EXAMPLES [SHARDS [SEED]]
SHARDS is at least 10. The seed fixes the splits and the moves, but not the moments at which the faults hit them.
"""

import json
import random
import socket
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import Claims, Node, conclude, free_address, frozen, report

NODES = (1, 2, 3, 4)
CLIENTS = 4
KEYS_PER_SHARD = 4
# Each addition to a key is another power of 4, so the count shows whether it was applied never, once or twice.
ADDITIONS_PER_KEY = 32
# A client gives up on a request after this time.
PATIENCE = 3
# The longest wait for any one command or condition.
DEADLINE = 900

# The nodes that should vote in each shard.
Hosts = dict[int, list[int]]


@dataclass
class Key:
    """What the only client of a key knows. Each field is a sum of additions."""

    sent: int = 0
    # Acknowledged, or seen in an answer.
    certain: int = 0
    # All but the refused additions.
    possible: int = 0

    def allows(self, count: int) -> bool:
        return count & self.certain == self.certain and count & self.possible == count

    def next_amount(self) -> int:
        return 3 * self.sent + 1


class Cluster:
    """Four processes. The operator types on their consoles, and clients connect to their ports."""

    def __init__(self, stack: ExitStack, program: Path, home: Path) -> None:
        addresses: set[str] = set()
        while len(addresses) < 2 * len(NODES):
            addresses.add(free_address())

        founders = ",".join(f"{number}={addresses.pop()}" for number in NODES)
        self.ports = {number: addresses.pop() for number in NODES}
        self.nodes = {it: Node(stack, program, it, home / str(it), founders, self.ports[it]) for it in NODES}
        self.tally: Counter[str] = Counter()
        self.is_aborted = threading.Event()

    def insist(self, number: int, line: str) -> str:
        """Repeats a command on one node until the command succeeds, also across restarts."""
        node = self.nodes[number]
        end = time.monotonic() + DEADLINE

        while (answer := node.ask(line)) is None:
            self.tally["repeated commands"] += 1
            assert time.monotonic() < end, f"node {number}: {line}: {node.last}"
            assert not self.is_aborted.wait(0.1), "the run was aborted"
        self.tally["commands"] += 1
        return answer

    def type_on_all(self, commands: list[tuple[int, str]]) -> None:
        """The nodes work at the same time, each on its own commands."""

        def type_on(number: int) -> None:
            for line in (line for at, line in commands if at == number):
                self.insist(number, line)

        with ThreadPoolExecutor(len(NODES)) as pool:
            list(pool.map(type_on, NODES))

    def request(self, number: int, line: str) -> str:
        """Sends a line as a client."""
        host, port = self.ports[number].split(":")
        try:
            with closing(socket.create_connection((host, int(port)), PATIENCE)) as connection:
                connection.sendall(f"{line}\n".encode())
                answer = connection.makefile().readline()
        except OSError:
            answer = ""
        return answer if answer.endswith("\n") else "error: unknown outcome"

    def counts(self, keys: int) -> list[int]:
        return [int(self.insist(NODES[key % len(NODES)], f"get {key}")) for key in range(keys)]

    def has_only(self, hosts: Hosts) -> bool:
        """Waits until each node has the replicas that it should host, and no others."""
        end = time.monotonic() + DEADLINE
        for number in NODES:
            expected = {start for start, numbers in hosts.items() if number in numbers}
            while difference := expected ^ set(json.loads(self.insist(number, "replicas"))):
                if time.monotonic() > end:
                    print(f"node {number} lacks or has kept the shards {sorted(difference)}")
                    return False
                time.sleep(0.2)
        return True

    def restart(self, numbers: tuple[int, ...]) -> None:
        for number in numbers:
            status = self.nodes[number].process.poll()
            assert status is None, f"node {number} has ended by itself with status {status}"
            self.nodes[number].kill()
        for number in numbers:
            self.nodes[number].start()
        self.tally["kills"] += len(numbers)

    def disturb(self, spacing: int, seed: float, is_over: threading.Event) -> None:
        """Kills or freezes one node or all nodes, again and again, at most `spacing` commands apart."""
        luck = random.Random(seed)
        while True:
            # Faults that came by the clock could outpace the operator on a busy machine.
            due = self.tally["commands"] + luck.randint(1, spacing)
            while self.tally["commands"] < due and not is_over.wait(0.05):
                pass
            if is_over.wait(luck.uniform(0, 0.2)):
                return

            victims = NODES if luck.random() < 0.15 else (luck.choice(NODES),)
            if luck.random() < 0.5:
                self.restart(victims)
            else:
                with frozen([self.nodes[number] for number in victims]):
                    time.sleep(luck.uniform(0.1, 3))
                self.tally["freezes"] += len(victims)

    def use(self, keys: dict[int, Key], seed: float, is_over: threading.Event) -> None:
        """One client. It checks each answer, and never repeats an addition."""
        luck = random.Random(seed)
        names = list(keys)

        while not is_over.wait(0.02):
            name = luck.choice(names)
            key = keys[name]
            is_full = key.next_amount() == 4**ADDITIONS_PER_KEY
            amount = 0 if is_full or luck.random() < 0.5 else key.next_amount()
            key.sent += amount

            line = f"add {name} {amount}" if amount else f"get {name}"
            answer = self.request(luck.choice(NODES), line)
            if answer.startswith("ok "):
                count = int(answer.removeprefix("ok "))
                key.possible += amount
                key.certain += amount
                assert key.allows(count), f"{line}: {count} contradicts {key}"
                key.certain = count
                self.tally["acknowledged additions" if amount else "reads"] += 1
            elif "unknown outcome" in answer:
                key.possible += amount


@contextmanager
def beside(cluster: Cluster, tasks: list[Callable[[threading.Event], None]]) -> Iterator[None]:
    """Runs tasks until the block ends. If a task fails, the block is aborted."""
    is_over = threading.Event()

    def run(task: Callable[[threading.Event], None]) -> None:
        try:
            task(is_over)
        except BaseException:
            cluster.is_aborted.set()
            raise

    with ThreadPoolExecutor(len(tasks)) as pool:
        futures = [pool.submit(run, task) for task in tasks]
        try:
            yield
        finally:
            is_over.set()
            for future in futures:
                future.result()


@contextmanager
def under_faults(cluster: Cluster, keys: list[Key], luck: random.Random) -> Iterator[None]:
    def client(number: int, seed: float) -> Callable[[threading.Event], None]:
        own = {name: key for name, key in enumerate(keys) if name % CLIENTS == number}
        return lambda is_over: cluster.use(own, seed, is_over)

    spacing = max(len(keys) // 50, 5)
    seed = luck.random()
    clients = [client(number, luck.random()) for number in range(CLIENTS)]
    with beside(cluster, [*clients, lambda is_over: cluster.disturb(spacing, seed, is_over)]):
        yield


def split(cluster: Cluster, hosts: Hosts, starts: list[int], luck: random.Random) -> None:
    """Founds each shard on a random node, and gives two other nodes a vote."""
    for start in starts:
        hosts[start] = luck.sample(NODES, 3)
    cluster.type_on_all([(hosts[start][0], f"split {start}") for start in starts])
    cluster.type_on_all([(number, f"take {start} 0") for start in starts for number in hosts[start][1:]])


def move(cluster: Cluster, hosts: Hosts, starts: list[int], luck: random.Random) -> None:
    """Replaces one voter of each shard."""
    commands = []
    for start in starts:
        new = luck.choice([number for number in NODES if number not in hosts[start]])
        old = hosts[start].pop(luck.randrange(len(hosts[start])))
        hosts[start].append(new)
        commands.append((new, f"take {start} {old}"))

    cluster.type_on_all(commands)
    cluster.tally["moves"] += len(starts)


def wait_for(condition: Callable[[], bool]) -> None:
    end = time.monotonic() + DEADLINE
    while not condition():
        assert time.monotonic() < end, "a condition was not met in time"
        time.sleep(0.01)


def fits(keys: list[Key], counts: list[int]) -> bool:
    wrong = [name for name, key in enumerate(keys) if not key.allows(counts[name])]
    for name in wrong[:10]:
        print(f"key {name}: {counts[name]} contradicts {keys[name]}")
    return not wrong and any(key.certain for key in keys)


def grow(cluster: Cluster, keys: list[Key], starts: list[int], luck: random.Random) -> Hosts:
    """Splits and moves shards in about ten rounds."""
    step = max(len(starts) // 10, 4)
    hosts: Hosts = {}
    split(cluster, hosts, [0], luck)

    with under_faults(cluster, keys, luck):
        for first in range(0, len(starts), step):
            split(cluster, hosts, starts[first : first + step], luck)
            move(cluster, hosts, luck.sample(sorted(hosts), step // 3), luck)
            print(f"{len(hosts)} shards: {dict(cluster.tally)}", flush=True)
    return hosts


def back_up(cluster: Cluster, keys: list[Key], splits: list[int], backup: Path) -> None:
    """Kills the first attempt. The second runs beside a client and splits, but without faults, as each starts over."""
    node = cluster.nodes[1]
    with ThreadPoolExecutor(1) as pool:
        attempt = pool.submit(node.ask, f"backup {backup}")
        wait_for(lambda: attempt.done() or len(list(backup.glob("*.shard"))) > 1)
        cluster.restart((1,))

    def use(is_over: threading.Event) -> None:
        cluster.use(dict(enumerate(keys)), 0, is_over)

    def split_on_node_2(_: threading.Event) -> None:
        for start in splits:
            cluster.insist(2, f"split {start}")

    # The killed node may have completed the backup without answering.
    with beside(cluster, [use, split_on_node_2]):
        wait_for(lambda: node.ask(f"backup {backup}") is not None or "already contains" in node.last)


def restore(cluster: Cluster, backup: Path) -> None:
    """Kills all nodes as soon as the first shard is restored, and repeats the command."""
    cluster.insist(1, "replicas")
    with ThreadPoolExecutor(1) as pool:
        attempt = pool.submit(cluster.nodes[1].ask, f"restore {backup}")
        wait_for(lambda: attempt.done() or cluster.request(2, "get 0").startswith("ok "))
        cluster.restart(NODES)
    cluster.insist(1, f"restore {backup}")


def play(program: Path, home: Path, shards: int, luck: random.Random) -> Claims:
    keys = [Key() for _ in range(shards * KEYS_PER_SHARD)]
    starts = luck.sample(range(1, len(keys)), shards - 1)
    late = [starts.pop() for _ in range(3)]
    backup = home / "backup"

    with ExitStack() as stack:
        cluster = Cluster(stack, program, home / "old")
        hosts = grow(cluster, keys, starts, luck)
        before = [key.certain for key in keys]
        back_up(cluster, keys, late, backup)
        hosts |= {start: [2] for start in late}

        cluster.restart(NODES)
        yield f"each node has exactly its replicas of {len(hosts)} shards", cluster.has_only(hosts)
        yield f"each acknowledged addition counts once: {dict(cluster.tally)}", fits(keys, cluster.counts(len(keys)))

    with ExitStack() as stack:
        cluster = Cluster(stack, program, home / "new")
        restore(cluster, backup)
        counts = cluster.counts(len(keys))
        expected = [Key(key.sent, certain, key.possible) for key, certain in zip(keys, before, strict=True)]
        yield "the restored cluster has each addition from before the backup", fits(expected, counts)

        # Each restored shard has one voter, so a replica that is dropped by mistake is the only copy.
        keys = [Key(key.sent, count, count) for key, count in zip(keys, counts, strict=True)]
        hosts = {int(path.stem): [1] for path in backup.glob("*.shard")}
        moving = luck.sample(sorted(hosts), max(len(hosts) // 20, 5))
        with under_faults(cluster, keys, luck):
            for _ in range(4):
                move(cluster, hosts, moving, luck)
        yield "each node has exactly its replicas after moves of only copies", cluster.has_only(hosts)
        yield f"those moves lose nothing: {dict(cluster.tally)}", fits(keys, cluster.counts(len(keys)))


def main() -> int:
    shards = int(sys.argv[2]) if sys.argv[2:] else 1000
    seed = int(sys.argv[3]) if sys.argv[3:] else random.randrange(1 << 30)
    print(f"seed {seed}", flush=True)

    with tempfile.TemporaryDirectory() as home:
        claims = play(Path(sys.argv[1]) / "shards", Path(home), shards, random.Random(seed))
        return conclude(report("shards", claims))


if __name__ == "__main__":
    sys.exit(main())
