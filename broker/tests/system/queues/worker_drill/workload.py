"""A queue with one worker, which the drill drives around each of its faults."""

import itertools
import json
import random
from abc import ABC, abstractmethod
from collections.abc import Iterable
from typing import Any

from confluent_kafka import KafkaError, Producer

from stage import Process, Stage
from system.queues.commands import WITHIN, Shop
from until import until


class Workload(ABC):
    """The worker's script and the drill append their notes to one file, so the file shows the order of events."""

    NAME: str
    SCRIPT: str
    QUEUE_FLAGS: tuple[str, ...] = ()
    WORKER_FLAGS: tuple[str, ...] = ()

    def __init__(self, stage: Stage, bootstrap: str, luck: random.Random) -> None:
        self.shop = Shop(stage, bootstrap, self.NAME)
        self.luck = luck
        self.numbers = itertools.count()
        self._errors: list[KafkaError] = []
        self._producer = Producer(
            {
                "bootstrap.servers": bootstrap,
                "log_level": 0,
                "enable.idempotence": True,
                "reconnect.backoff.max.ms": 200,
                "delivery.report.only.error": True,
                "on_delivery": lambda error, _: self._errors.append(error),
            }
        )

        # Retention may delete every finished job at once, and must spare all others.
        self.shop.queue("create", "--lock=6s", "--backoff=0", "--attempts=6", "--retention=0", *self.QUEUE_FLAGS)
        self.worker = self._hire()

    @abstractmethod
    def before_fault(self) -> None:
        """Sends the jobs that must outlast the next fault."""

    @abstractmethod
    def after_fault(self) -> None:
        """Is called when all nodes run again."""

    @abstractmethod
    def check(self) -> None:
        """Waits for the jobs that are due, and checks all notes so far."""

    @abstractmethod
    def summary(self) -> str:
        """Says what the run has put to the test."""

    def replace_worker(self) -> None:
        self.worker.kill()
        self.shop.wait_no_command(self.worker)
        self.note(f"killed {self.worker.name}")
        self.worker = self._hire()

    def note(self, text: str) -> None:
        with (self.shop.stage.dir / f"{self.NAME}.notes").open("a") as notes:
            notes.write(f"{text}\n")

    def notes(self) -> list[str]:
        return self.shop.lines(f"{self.NAME}.notes")

    def send(self, jobs: Iterable[dict[str, Any]]) -> None:
        """Stores each job once. A job has the fields `value`, and optionally `key` and `timestamp`."""
        for job in jobs:
            self._producer.produce(self.NAME, **job)
        assert self._producer.flush(2 * WITHIN) == 0
        assert not self._errors

    def counts(self) -> dict[str, Any]:
        return json.loads(self.shop.queue("describe", "--json"))

    def wait_until_only(self, delayed: int) -> None:
        """Waits until the queue has so many delayed jobs, and no other unfinished or failed job."""
        expected = {"delayed": delayed, "waiting": 0, "blocked": 0, "running": 0, "failed": 0, "dropped": 0}

        def has_settled() -> bool:
            if not expected.items() <= (counts := self.counts()).items():
                raise ValueError(counts)
            return True

        until(f"{self.NAME} has {expected}", has_settled, 2 * WITHIN, every=0.5, ignoring=ValueError)

    def _hire(self) -> Process:
        script = f"exec >> {self.NAME}.notes\n{self.SCRIPT}"
        return self.shop.worker(f"{self.NAME}-{next(self.numbers)}", script, *self.WORKER_FLAGS)
