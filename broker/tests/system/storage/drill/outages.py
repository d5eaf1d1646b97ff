"""Judges the results of the probe. This module does no I/O, so that its own tests can prove each finding."""

from collections.abc import Collection

TOLERATED_SECONDS = 30


class Outages:
    def __init__(self) -> None:
        self.findings: list[str] = []
        # The partitions whose majority or only replica the drill itself has taken away.
        self.expected: Collection[str] = ()
        # How often a long outage was compared with the status.
        self.judged = 0
        self._since: dict[str, float] = {}

    def is_long(self, partition: str, now: float) -> bool:
        return now - self._since.get(partition, now) > TOLERATED_SECONDS

    def note_success(self, partition: str) -> None:
        self._since.pop(partition, None)

    def note_failure(self, partition: str, began: float, error: str, problems: Collection[str]) -> None:
        """During a long outage, `problems` must be what the status has reported just before the failed attempt."""
        self._since.setdefault(partition, began)
        if not self.is_long(partition, began):
            return

        outage = f"{partition} has failed for {began - self._since[partition]:.0f} s ({error})"
        if not problems:
            self.findings.append(f"the status reports no problem, but {outage}")
        if partition not in self.expected:
            self.findings.append(f"the fault has left enough replicas, but {outage}. Problems: {problems}")
        self.judged += 1
