"""What the applications have done in one cluster, and when the cluster acknowledged it."""

from dataclasses import dataclass, field, replace


@dataclass(frozen=True)
class Job:
    sent_ms: int
    due_ms: int
    # A job that a worker has taken may be settled, even if the worker has received no confirmation.
    is_taken: bool = False
    settled_ms: int | None = None


@dataclass(frozen=True)
class Input:
    value: str
    sent_ms: int
    is_deleted: bool = False


@dataclass
class Journal:
    """The keys are offsets."""

    jobs: dict[int, Job] = field(default_factory=dict)
    inputs: dict[int, Input] = field(default_factory=dict)

    def snapshot(self) -> "Journal":
        return Journal(dict(self.jobs), dict(self.inputs))

    def input_end_at(self, time_ms: int) -> int:
        return next((offset + 1 for offset, it in reversed(self.inputs.items()) if it.sent_ms < time_ms), 0)

    def fork(self, point_ms: int) -> "Journal":
        """The journal of a copy of the cluster, in which the jobs that were settled since `point_ms` may run again."""
        child = self.snapshot()
        for offset, job in self.jobs.items():
            if job.settled_ms is not None and job.settled_ms >= point_ms:
                child.jobs[offset] = replace(job, settled_ms=None)
        return child
