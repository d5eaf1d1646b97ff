"""Two keys have a backlog, and a third key's only job follows it. That job must get its turn.

The queue is paused during the fault, so that a new leader has to find the turns again. The rest of the backlog runs
while the other workloads act.
"""

import random
import time
from collections import Counter

from stage import Stage
from system.queues.commands import WITHIN
from system.queues.ordered_drill.evidence import violations
from until import until

from .evidence import missed_turns
from .workload import Workload

BUSY_KEYS = ("ann", "bob")
BACKLOG = 8
# Older than any default retention.
AGE_MS = 15 * 86_400_000


class Turns(Workload):
    NAME = "turns"
    SCRIPT = """
job=$(cat)
echo "start $WORKER $job $JOB_ATTEMPT"
echo "done $WORKER $job"
"""
    QUEUE_FLAGS = ("--ordered",)

    def __init__(self, stage: Stage, bootstrap: str, luck: random.Random) -> None:
        super().__init__(stage, bootstrap, luck)
        self._sent: Counter[str] = Counter()
        self._quiet_key = ""

    def before_fault(self) -> None:
        self.shop.queue("pause")
        self._quiet_key = f"eve-{next(self.numbers)}"

        sent_ms = time.time_ns() // 1_000_000 - AGE_MS
        jobs = []
        for key in [*sorted(BUSY_KEYS * BACKLOG), self._quiet_key]:
            jobs.append({"key": key, "value": f"{key} {self._sent[key]}", "timestamp": sent_ms})
            self._sent[key] += 1
        self.send(jobs)

    def after_fault(self) -> None:
        self.note(f"ready {self._quiet_key}")
        self.shop.queue("resume")
        until(f"the job of {self._quiet_key} is done", self._has_run, WITHIN, every=0.2)

    def check(self) -> None:
        self.wait_until_only(delayed=0)
        notes = self.notes()
        assert list(missed_turns(notes)) == []
        assert list(violations((note for note in notes if not note.startswith("ready")), self._sent)) == []

    def summary(self) -> str:
        return f"{len(self._sent) - len(BUSY_KEYS)} keys got their turn among {self._sent.total()} jobs"

    def _has_run(self) -> bool:
        return any(note.startswith("done") and note.endswith(f" {self._quiet_key} 0") for note in self.notes())
