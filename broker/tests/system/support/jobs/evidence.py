"""What the notes of the workers and the dead letters prove about each job. README.md gives the reasoning."""

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

FINAL = ("accept", "reject")


@dataclass(frozen=True)
class Delivery:
    count: int
    # The request that got the job was sent after this time.
    asked: int
    # It had arrived by this time, so many milliseconds after its timestamp.
    arrived: int
    age_ms: int


@dataclass(frozen=True)
class Confirmation:
    count: int
    status: str
    # The broker's answer came before this time.
    at: int


@dataclass
class Job:
    deliveries: list[Delivery] = field(default_factory=list)
    # The delivery count and the status of each acknowledgement that a worker may have sent.
    sent: set[tuple[int, str]] = field(default_factory=set)
    # The confirmed acceptances and rejections.
    settled: list[Confirmation] = field(default_factory=list)
    # For each delivery count with a confirmed release, a time before that was sent.
    released: dict[int, int] = field(default_factory=dict)
    # The delivery count of each dead letter.
    letters: list[int] = field(default_factory=list)

    def is_confirmed(self, status: str) -> bool:
        return any(it.status == status for it in self.settled)

    def may_have_got(self, status: str) -> bool:
        """Whether a worker has sent this status for the last delivery, with or without an answer."""
        return (max((it.count for it in self.deliveries), default=0), status) in self.sent


class Evidence:
    def __init__(self, notes: Iterable[str], letters: Iterable[tuple[str, int]]) -> None:
        """`letters` has the job and the delivery count of each dead letter."""
        self.jobs: dict[str, Job] = defaultdict(Job)
        # The errors of acknowledgements.
        self.failures: list[str] = []
        for note in notes:
            match note.split():
                case ["delivered", job, count, asked, arrived, age_ms]:
                    self.jobs[job].deliveries.append(Delivery(int(count), int(asked), int(arrived), int(age_ms)))
                case ["sending", job, count, status]:
                    self.jobs[job].sent.add((int(count), status))
                case ["confirmed", job, count, status, at, _] if status in FINAL:
                    self.jobs[job].settled.append(Confirmation(int(count), status, int(at)))
                case ["confirmed", job, count, "release", _, sent]:
                    self.jobs[job].released[int(count)] = int(sent)
                case ["failed", _, _, *error]:
                    self.failures.append(" ".join(error).strip('"'))
        for job, count in letters:
            self.jobs[job].letters.append(count)

    def lost(self, produced: Iterable[str]) -> Iterator[str]:
        for name in produced:
            job = self.jobs[name]
            if not (job.letters or job.is_confirmed("accept") or job.may_have_got("accept")):
                yield f"job {name}: {job}"

    def repeated(self) -> Iterator[str]:
        """The jobs that were delivered or settled again after a confirmed acceptance or rejection."""
        for name, job in self.jobs.items():
            if len(job.settled) > 1:
                yield f"job {name} is settled {len(job.settled)} times: {job.settled}"
            for settled in job.settled:
                for delivery in job.deliveries:
                    if delivery.asked > settled.at or delivery.count > settled.count:
                        yield f"job {name}: {delivery} follows {settled}"

    def wrongly_dead(self, limit: int) -> Iterator[str]:
        """The jobs with a dead letter that were accepted, or neither rejected nor delivered `limit` times."""
        for name, job in self.jobs.items():
            has_reason = job.may_have_got("reject") or all(count >= limit for count in job.letters)
            if job.letters and (job.is_confirmed("accept") or not has_reason):
                yield f"job {name}: {job}"

    def early(self, delay_ms: int, backoff_ms: int) -> Iterator[str]:
        """The deliveries before the topic's delay had passed, or the backoff after a release."""
        for name, job in self.jobs.items():
            for delivery in job.deliveries:
                released = job.released.get(delivery.count - 1)
                waited_ms = math.inf if released is None else (delivery.arrived - released) / 1e6
                if delivery.age_ms < delay_ms or waited_ms < backoff_ms * 2 ** (delivery.count - 2):
                    yield f"job {name}: {delivery}, {waited_ms} ms after its release"

    def beyond(self, limit: int) -> Iterator[str]:
        for name, job in self.jobs.items():
            yield from (f"job {name}: {it}" for it in job.deliveries if it.count > limit)
