"""Each customer has the jobs `order`, `pay` and `ship`, and `pay` fails. An operator then releases the key."""

import json
import random

from stage import Stage
from system.queues.commands import WITHIN
from until import until

from .evidence import PAYMENT_STEPS, broken_holds
from .workload import Workload

REJECTED = 65
# A payment is rejected at once, or uses up its attempts.
EXIT_STATUSES = (REJECTED, 1)
REMEDIES = ("retry", "discard")


class Payments(Workload):
    NAME = "payments"
    SCRIPT = """
set -- $(cat)
echo "start $JOB_KEY $1"
[ "$1" != pay ] || [ -e "repaired/$JOB_KEY" ] || exit "$2"
echo "done $JOB_KEY $1"
"""
    QUEUE_FLAGS = ("--ordered", "--on-failure=hold")
    WORKER_FLAGS = ("--concurrency=2", f"--reject-status={REJECTED}")

    def __init__(self, stage: Stage, bootstrap: str, luck: random.Random) -> None:
        super().__init__(stage, bootstrap, luck)
        self._repaired = stage.dir / "repaired"
        self._repaired.mkdir()
        # The id of each key's held job.
        self._held: dict[str, str] = {}
        self._released = 0

    def before_fault(self) -> None:
        statuses = {f"customer-{next(self.numbers)}": self.luck.choice(EXIT_STATUSES) for _ in REMEDIES}
        self.send({"key": key, "value": f"{step} {statuses[key]}"} for step in PAYMENT_STEPS for key in statuses)

        until("the payments are held", lambda: self._list_held().keys() == statuses.keys(), WITHIN, every=0.3)
        self._held = self._list_held()
        for key in self._held:
            self.note(f"held {key}")

    def after_fault(self) -> None:
        assert self._list_held() == self._held, "the fault has changed the held jobs"

        for (key, job), remedy in zip(self._held.items(), REMEDIES, strict=True):
            # From now on a payment would succeed, so a discarded payment that still runs is noticed too.
            (self._repaired / key).touch()
            self.note(f"{remedy} {key}")
            self.shop.queue(remedy, job)
            self._released += 1

        # A retried job may have a single attempt, which the next fault could use up.
        shipped = {f"done {key} ship" for key in self._held}
        until("the released keys continue", lambda: shipped <= set(self.notes()), WITHIN, every=0.2)

    def check(self) -> None:
        self.wait_until_only(delayed=0)
        assert list(broken_holds(self.notes())) == []

    def summary(self) -> str:
        return f"{self._released} held keys were released, half by a retry and half by a discard"

    def _list_held(self) -> dict[str, str]:
        return {job["key"]: job["id"] for job in json.loads(self.shop.queue("jobs", "--state=held", "--json"))["jobs"]}
