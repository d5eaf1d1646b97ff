"""The applications that move between the clusters: producers, consumer groups, a share group and a pipeline."""

import random
import threading
from collections.abc import Collection

from linked import CODECS, WITHIN
from raw_members import ShareMember
from until import until

from .applications import Applications
from .names import CONFIGS, CREW, EVENTS, JOBS, ORDERS, PARTITIONS, READS, TABLE
from .pipeline import Pipeline
from .side import Side
from .snapshot import Position
from .writer import Writer

KEYS = 30
TICK = 0.2  # seconds


def create_topic(side: Side, topic: str) -> None:
    side.create(topic, PARTITIONS[topic], CONFIGS.get(topic))


def read_on(side: Side, group: str, count: int) -> None:
    """Commits offsets that are up to `count` further, as a consumer does that is not the member of a group."""
    positions = side.positions(group)
    ends = side.ends(READS[group])
    offsets = {place: min(positions.get(place, Position(0)).offset + count, end) for place, end in ends.items()}
    side.set_positions(group, offsets)


class Load:
    """Runs in a thread until it is stopped. The groups in `idle` do not read."""

    def __init__(
        self, side: Side, seed: float, idle: Collection[str] = (), applications: Applications | None = None
    ) -> None:
        self._applications = applications
        self._side = side
        self._luck = random.Random(seed)
        self._idle = set(idle)
        self._rounds = 0
        self._error: Exception | None = None
        self._enough = threading.Event()

        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def wait_rounds(self, count: int) -> None:
        wanted = self._rounds + count
        until(f"the load makes {count} rounds", lambda: self._error or self._rounds >= wanted, WITHIN)
        self._raise_error()

    def stop(self) -> None:
        """Ends the open transaction, and lets the members leave their groups."""
        self.abandon()
        self._thread.join()
        self._raise_error()

    def abandon(self) -> None:
        self._enough.set()

    def _raise_error(self) -> None:
        if self._error:
            raise self._error

    def _run(self) -> None:
        try:
            self._work()
        except Exception as error:
            self._error = error

    def _work(self) -> None:
        writer = Writer(self._side, self._luck.choice(CODECS))
        event_partitions = self._side.topics()[EVENTS]
        pipeline = Pipeline(self._side, self._luck)
        client = self._side.raw_client()
        worker = None if CREW in self._idle else ShareMember(client, CREW, [JOBS])
        steps = self._applications.start(client, self._luck) if self._applications else []

        # The groups read before the producer writes, so each group always has records left.
        while not self._enough.wait(TICK):
            for group in sorted(READS.keys() - self._idle):
                read_on(self._side, group, self._luck.randint(1, 2))
            if worker:
                worker.wait_assigned()
                worker.take()
            for step in (pipeline.step, *steps):
                step()
            self._write(writer, event_partitions)
            self._rounds += 1

        pipeline.close()
        if worker and worker.epoch:
            worker.leave()
        client.close()

    def _write(self, writer: Writer, event_partitions: int) -> None:
        for _ in range(2):
            writer.add((ORDERS, 0))
            writer.add((JOBS, 0))
            for number in range(event_partitions):
                writer.add((EVENTS, number), self._luck.choice((None, "", "key")), self._luck.random() < 0.1)

        for number in range(PARTITIONS[TABLE]):
            writer.add((TABLE, number), f"key-{self._luck.randrange(KEYS)}", self._luck.random() < 0.25)
        writer.flush()
