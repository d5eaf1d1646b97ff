"""The job queue and the relay at the source. Each round of the drill starts them on new topics."""

import random
from collections.abc import Callable
from contextlib import closing

from raw_client import Client
from report import Report
from system.applications import job_queue, relay
from system.applications.checker import Checker
from system.applications.journal import Journal

from .side import Side


class Applications:
    """Apache Kafka cannot schedule jobs, so only a source of Flotilla has the queue."""

    def __init__(self, report: Report, has_queue: bool) -> None:
        self.checker = Checker(report, has_queue)
        # The relay deletes only input that the link has copied, because a promotion refuses missed records.
        self.copied_input = 0
        self._has_queue = has_queue
        self._journal = Journal()

    def create(self, source: Side) -> None:
        self.copied_input = 0
        self._journal = Journal()
        with closing(source.raw_client()) as client:
            relay.create(client)
            if self._has_queue:
                job_queue.create(client)

    def start(self, client: Client, luck: random.Random) -> list[Callable[[], None]]:
        """Returns the function that takes a step, for each application."""
        pipeline = relay.Relay(client, self._journal, luck)
        steps: list[Callable[[], None]] = [lambda: pipeline.step(self.copied_input)]
        if self._has_queue:
            steps.append(job_queue.JobQueue(client, self._journal, luck).step)
        return steps

    def has_queue_arrived(self, destination: Side) -> bool:
        return not self._has_queue or bool(destination.positions(job_queue.QUEUE))

    def check(self, destination: Side, point_ms: int) -> None:
        """The load must be halted."""
        with closing(destination.raw_client()) as client:
            self.checker.check(client, destination.bootstrap, self._journal, point_ms)
