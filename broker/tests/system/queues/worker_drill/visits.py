"""A sender replaces a job by its deduplication id again and again, during the fault and while the worker takes jobs.

The queue is ordered, because only an ordered queue stores each lock before the delivery. In another queue, a killed
leader may forget that a job is running, and its successor then replaces that job.
"""

import random
import time
from collections import Counter
from concurrent.futures import Future, ThreadPoolExecutor

from stage import Stage, run
from system.queues.commands import WITHIN
from until import until

from .evidence import wrong_versions
from .workload import Workload

LATER = "1h"
# So a replacement meets a job that is waiting, running, finished, just becoming due, or scheduled.
DELAYS = (None, None, "100ms", "300ms", LATER)
VERSIONS_PER_FAULT = 5
LONGEST_PAUSE_SECONDS = 0.4


class Visits(Workload):
    NAME = "visits"
    SCRIPT = """
job=$(cat)
echo "start $job"
sleep 0.1
echo "done $job"
"""
    QUEUE_FLAGS = ("--ordered",)

    def __init__(self, stage: Stage, bootstrap: str, luck: random.Random) -> None:
        super().__init__(stage, bootstrap, luck)
        self._sender = ThreadPoolExecutor(1)
        self._sending: Future[None]
        self._id = ""
        self._versions: Counter[str] = Counter()
        self._failures: Counter[str] = Counter()

    def before_fault(self) -> None:
        self._id = f"visit-{next(self.numbers)}"
        self._store(LATER)

        delays = self.luck.choices(DELAYS, k=VERSIONS_PER_FAULT)
        plan = [(self.luck.uniform(0, LONGEST_PAUSE_SECONDS), delay) for delay in delays]
        self._sending = self._sender.submit(self._follow, plan)

    def after_fault(self) -> None:
        self._sending.result()
        self._store(None)

    def check(self) -> None:
        self.wait_until_only(delayed=0)
        assert list(wrong_versions(self.notes())) == []

    def summary(self) -> str:
        return f"{self._versions.total()} versions of {len(self._versions)} jobs; failed sends: {dict(self._failures)}"

    def _follow(self, plan: list[tuple[float, str | None]]) -> None:
        for pause, delay in plan:
            # The pauses spread the replacements over the fault. No check depends on them.
            time.sleep(pause)
            self._store(delay)

    def _store(self, delay: str | None) -> None:
        """Sends the next version of the job, and repeats that until the command confirms it."""
        job = f"{self._id} {self._versions[self._id]}"
        flags = [f"--id={self._id}", f"--key={self._id}", "--replace", *([f"--delay={delay}"] if delay else [])]

        def send() -> bool:
            done = run(self.shop.argv("send", *flags, job), 2 * WITHIN)
            assert done.returncode in (0, 1), done.stderr
            if done.returncode:
                self._failures["running" if "running" in done.stderr else done.stderr.strip()] += 1
                raise ValueError(done.stderr)
            return True

        until(f"{job} is stored", send, 2 * WITHIN, every=0.2, ignoring=ValueError)
        self.note(f"confirmed {job}")
        self._versions[self._id] += 1
