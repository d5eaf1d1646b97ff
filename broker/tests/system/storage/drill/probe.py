"""Once a second, produces a record to every partition and consumes that record."""

import threading
import time
from collections.abc import Sequence

from system.harness.commands import NoStatus
from system.harness.nodes import Nodes

from ..records import Partition, Unavailable
from .outages import Outages

INTERVAL_SECONDS = 1


class Probe:
    """A context manager. Each partition has a thread, so that a request that hangs delays no other partition."""

    def __init__(self, nodes: Nodes, partitions: Sequence[Partition]) -> None:
        self.outages = Outages()
        self._nodes = nodes
        self._last_success = {partition.name: 0.0 for partition in partitions}
        self._ended = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=[partition], daemon=True) for partition in partitions]

    def __enter__(self) -> "Probe":
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join()

    def has_succeeded_since(self, moment: float) -> bool:
        return min(self._last_success.values()) > moment

    def _run(self, partition: Partition) -> None:
        while not self._ended.wait(INTERVAL_SECONDS):
            try:
                self._attempt(partition)
            except AssertionError as error:
                self.outages.findings.append(str(error))

    def _attempt(self, partition: Partition) -> None:
        began = time.monotonic()
        problems = self._problems() if self.outages.is_long(partition.name, began) else []
        value = f"{partition.name} at {began}".encode()

        try:
            offset = partition.try_write(value)
            found, _ = partition.try_fetch(offset)
        except Unavailable as error:
            self.outages.note_failure(partition.name, began, str(error), problems)
            return

        assert found.get(offset) == value, f"{partition.name} does not return the record at offset {offset}"
        self.outages.note_success(partition.name)
        self._last_success[partition.name] = began

    def _problems(self) -> list[str]:
        try:
            return self._nodes.status()["problems"]
        except NoStatus as error:
            # A command that reaches no manager does not claim that the cluster is healthy.
            return [str(error)]
