"""Restarts three brokers with 900 partitions, while each may run for only 10 ms in every 100, as under a container's
limit."""

import os
import signal
import struct
import threading
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster import NOT_YET, Cluster
from stage import Process
from until import until
from wire import Connection, string

TOPIC = "many"
PARTITIONS = int(os.environ.get("E2E_PARTITIONS", "900"))
PERIOD = 0.1
RUNNING = float(os.environ.get("E2E_RUNNING_MS", "10")) / 1000
WRITABLE_WITHIN = 180
# Long enough for the preferred leaders to get their partitions back.
STEADY_FOR = 60
MAX_TERMS = 4
METADATA, METADATA_VERSION = 3, 7


class Throttle:
    """Stops and continues processes, so that they run for `RUNNING` seconds in every `PERIOD`."""

    def __init__(self, processes: Iterable[Process]) -> None:
        self.processes = list(processes)
        self.done = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> None:
        self.thread.start()

    def __exit__(self, *_: object) -> None:
        self.done.set()
        self.thread.join()

    def _run(self) -> None:
        while not self.done.is_set():
            for number, seconds in (signal.SIGSTOP, PERIOD - RUNNING), (signal.SIGCONT, RUNNING):
                for process in self.processes:
                    process.signal(number)
                time.sleep(seconds)


class MetadataConnection(Connection):
    def leaders(self) -> dict[int, tuple[int, int]]:
        """The leader and the leader epoch of each partition that has a leader."""
        header = struct.pack(">hhi", METADATA, METADATA_VERSION, next(self.ids)) + string("e2e")
        request = header + struct.pack(">i", 1) + string(TOPIC) + b"\0"
        self.socket.sendall(struct.pack(">i", len(request)) + request)
        response = self._frame()
        at = response.index(string(TOPIC)) + len(string(TOPIC)) + 1
        (count,) = struct.unpack_from(">i", response, at)
        at += 4
        leaders = {}
        for _ in range(count):
            _error, partition, leader, epoch = struct.unpack_from(">hiii", response, at)
            at += 14
            for _nodes in "replicas", "ISR", "offline":
                at += 4 + 4 * struct.unpack_from(">i", response, at)[0]
            if leader >= 0:
                leaders[partition] = leader, epoch
        return leaders


def write(cluster: Cluster, broker: int, partitions: set[int]) -> dict[int, int]:
    """Sends a record to each of the partitions that the broker leads. Returns the epochs of those that took it."""
    try:
        with MetadataConnection(cluster.kafka(broker), within=60) as connection:
            leaders = connection.leaders()
            led = [partition for partition in partitions & leaders.keys() if leaders[partition][0] == broker]
            written = connection.produce_to_all(TOPIC, led, b"x") if led else set()
    except NOT_YET:
        return {}
    return {partition: leaders[partition][1] for partition in written}


def write_to_all(cluster: Cluster, within: float) -> dict[int, int]:
    """Waits until each partition has taken a record. Returns their leader epochs."""
    epochs: dict[int, int] = {}

    def attempt() -> bool:
        missing = set(range(PARTITIONS)) - epochs.keys()
        with ThreadPoolExecutor() as pool:
            for written in pool.map(lambda broker: write(cluster, broker, missing), cluster.brokers):
                epochs.update(written)
        if len(epochs) < PARTITIONS:
            raise ValueError(f"{len(epochs)} of {PARTITIONS}")
        return True

    until("each partition takes a record", attempt, within, every=0.5, ignoring=ValueError)
    return epochs


@pytest.mark.long
@pytest.mark.timeout(900)
def test_elections_end_on_a_tenth_of_a_core(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    before = write_to_all(cluster, WRITABLE_WITHIN)

    def check_terms(when: str, epochs: dict[int, int]) -> None:
        terms = [epochs[partition] - before[partition] for partition in before]
        detail = f"at most {max(terms)}, {sum(terms) / len(terms):.2f} on average"
        report.check(f"no partition has needed more than {MAX_TERMS} terms {when}", max(terms) <= MAX_TERMS, detail)

    for process in cluster.brokers.values():
        process.kill()
    begin = time.monotonic()
    with Throttle(process.start() for process in cluster.brokers.values()):
        epochs = write_to_all(cluster, WRITABLE_WITHIN)
        report.note("from the restart to a record in each partition", f"{time.monotonic() - begin:.1f} s")
        check_terms("to become writable", epochs)
        end, rounds = time.monotonic() + STEADY_FOR, 0
        while time.monotonic() < end:
            epochs = write_to_all(cluster, WRITABLE_WITHIN)
            rounds += 1
        report.note(f"further records in each partition within {STEADY_FOR} s", str(rounds))
        check_terms("to stay writable", epochs)
