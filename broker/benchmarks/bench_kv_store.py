"""Measures `raft-core` with a state on disk, as three processes of its example `kv_store` under steady writes.

Each round measures commits with and without flushes. After the rounds, a follower is replaced over limited links.
"""

import itertools
import os
import random
import re
import shutil
import socket
import struct
import threading
import time
import zlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from network_loads import plain_tcp
from paired.targets import HEAD, Row, ratio
from shaped.network import Network
from stage import Process, Stage, repository, run, target_directory
from until import until

STATE_BYTES = 2_000_000_000
STATE_VALUE_BYTES = 10_000
CONNECTIONS = 32
WRITES_PER_SECOND = 250
VALUE_BYTES = 1_000
LATENCY_SECONDS = 20
NEVER_BYTES = 1 << 60
MBIT = 100
ROUND_TRIP_MS = 10
PORT = 7100
PROGRAM = target_directory() / "release/examples/kv_store"
# In postcard, `Request::Propose(Command::Put(..))` and `Reply::Done`.
PUT = b"\0\0"
DONE = b"\0"

T = TypeVar("T")


class Group:
    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self.network = Network(stage)
        self._processes: dict[int, Process] = {}
        self._founders = [self._format(node) for node in self.network.machines]

    def restart(self, flush_bytes: int | None = None) -> None:
        """The default is the example's own interval."""
        for process in self._processes.values():
            process.kill()
        for node in self.network.machines:
            self._start(node, {"FLUSH_BYTES": str(flush_bytes)} if flush_bytes else {})
        # A node serves a read once it has opened its databases and caught up.
        for node in self.network.machines:
            until("a node serves reads", lambda node=node: "no key" in self._ask(node, "get", "none"), 300)

    def replace(self, node: int) -> float:
        """Returns the seconds from the start of the empty node until it votes."""
        self._processes[node].kill()
        shutil.rmtree(self._stage.dir / str(node))
        peer = self._format(node)
        self._start(node, {})

        began = time.monotonic()
        run([PROGRAM, "add", peer, self._address(self.status()[1])], within=1800, check=True)
        return time.monotonic() - began

    def status(self) -> tuple[int, int]:
        """The term and the leader."""
        found = until("a leader", lambda: re.search(r"term (\d+), leader (\d+)", self._ask(1, "status")), 60)
        return int(found[1]), int(found[2])

    def peak_mib(self, node: int) -> float:
        return self._processes[node].status("VmHWM") / 1024

    def connect(self) -> socket.socket:
        connection = socket.create_connection((self.network.machines[self.status()[1]].address, PORT), 60)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return connection

    def _address(self, node: int) -> str:
        return f"{self.network.machines[node].address}:{PORT}"

    def _ask(self, node: int, *words: str) -> str:
        done = run([PROGRAM, *words, self._address(node)])
        return done.stdout + done.stderr

    def _format(self, node: int) -> str:
        identity = run([PROGRAM, "format", self._stage.dir / str(node), node], check=True).stdout.strip()
        return f"{identity}@{self._address(node)}"

    def _start(self, node: int, env: dict[str, str]) -> None:
        command = [PROGRAM, "serve", self._stage.dir / str(node), self._address(node), *self._founders]
        enter = self.network.machines[node].enter
        self._processes[node] = self._stage.process(f"node-{node}", [*enter, *command], env=env).start()


def measure(rounds: int, scale: float) -> str:
    build = ["cargo", "build", "--release", "-p", "raft-core", "--example", "kv_store"]
    run([*build, "--manifest-path", repository() / "Cargo.toml"], within=1800, check=True)
    state_bytes = round(STATE_BYTES * scale)

    with Stage("bench-kv-store") as stage:
        group = Group(stage)
        group.restart()
        _fill(group, state_bytes)
        rows = _flush_rows(group, rounds) + _replacement_rows(group, state_bytes)

    return "\n".join(HEAD + [str(row) for row in rows])


def _flush_rows(group: Group, rounds: int) -> list[Row]:
    p99s: dict[int | None, list[float]] = {None: [], NEVER_BYTES: []}
    elections = 0

    for _, flush_bytes in itertools.product(range(rounds), p99s):
        group.restart(flush_bytes)
        # The first flush includes what the run without flushes has left in the log.
        _write_during(group, lambda: time.sleep(3))
        term, _ = group.status()
        p99s[flush_bytes].append(_write_during(group, lambda: time.sleep(LATENCY_SECONDS))[0])
        elections += group.status()[0] - term

    is_met = ratio(*p99s.values()) <= 2
    return [
        Row("p99 of commits with flushes: ms", p99s[None], "at most 2", is_met, "no flush", p99s[NEVER_BYTES]),
        Row("elections meanwhile", [elections], "none", elections == 0),
    ]


def _replacement_rows(group: Group, state_bytes: int) -> list[Row]:
    group.restart()
    group.network.limit(MBIT)
    group.network.delay(ROUND_TRIP_MS)
    term, leader = group.status()
    lost = 3 if leader != 3 else 2

    before, _ = _write_during(group, lambda: time.sleep(LATENCY_SECONDS))
    p99, seconds = _write_during(group, lambda: group.replace(lost))
    elections = group.status()[0] - term
    rate = state_bytes / seconds / 1e6
    plain = plain_tcp.bytes_per_second(group.network, 8, [(leader, lost)]) / 1e6

    roles = {"the leader": leader, "the new node": lost, "the third node": 6 - leader - lost}
    peaks = {role: group.peak_mib(node) for role, node in roles.items()}
    return [
        Row("replacing a node: MB/s", [rate], "at least 0.8", rate / plain >= 0.8, "plain TCP", [plain]),
        *(Row(f"the most memory of {role}: MiB", [peak], "at most 200", peak <= 200) for role, peak in peaks.items()),
        Row("p99 of commits meanwhile: ms", [p99], "", True, "the idle link", [before]),
        Row("elections meanwhile", [elections], "none", elections == 0),
    ]


def _fill(group: Group, state_bytes: int) -> None:
    def fill(first: int) -> None:
        with group.connect() as connection:
            for number in range(first, state_bytes // STATE_VALUE_BYTES, CONNECTIONS):
                _put(connection, f"{number:09}", os.urandom(STATE_VALUE_BYTES))

    with ThreadPoolExecutor(CONNECTIONS) as threads:
        list(threads.map(fill, range(CONNECTIONS)))


def _write_during(group: Group, work: Callable[[], T]) -> tuple[float, T]:
    """Returns the p99 in ms from the planned time of a write until its acknowledgement, and the result of `work`."""
    connections = [group.connect() for _ in range(CONNECTIONS)]
    began = time.monotonic()
    stop = threading.Event()

    def write(first: int) -> list[float]:
        latencies = []
        with connections[first] as connection:
            for number in itertools.count(first, CONNECTIONS):
                planned = began + number / WRITES_PER_SECOND
                if stop.wait(max(planned - time.monotonic(), 0)):
                    break
                _put(connection, f"{random.randrange(200_000):09}+", os.urandom(VALUE_BYTES))
                latencies.append(time.monotonic() - planned)
        return latencies

    with ThreadPoolExecutor(CONNECTIONS) as threads:
        writers = threads.map(write, range(CONNECTIONS))
        try:
            result = work()
        finally:
            stop.set()
        latencies = sorted(itertools.chain(*writers))
    return latencies[len(latencies) * 99 // 100] * 1000, result


def _put(connection: socket.socket, key: str, value: bytes) -> None:
    connection.sendall(_frame(PUT + _with_length(key.encode()) + _with_length(value)))
    reply = connection.recv(4096)
    assert reply == _frame(DONE), reply


def _frame(message: bytes) -> bytes:
    return struct.pack("<I", len(message)) + message + struct.pack("<I", zlib.crc32(message))


def _with_length(data: bytes) -> bytes:
    """postcard's encoding of fewer than 16,384 bytes."""
    high, low = divmod(len(data), 128)
    return bytes([low | 128, high] if high else [low]) + data
