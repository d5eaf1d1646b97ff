"""Jobs with deduplication ids fail, and an operator redrives them during the fault. A sender replaces one of them.

The queue is paused meanwhile, so each id must then have exactly one job, however often a command was repeated.
"""

import json
import random
from concurrent.futures import Future, ThreadPoolExecutor

from stage import Stage, run
from system.queues.commands import WITHIN
from until import until

from .evidence import wrong_refunds
from .workload import Workload

REJECTED = 65
JOBS_PER_FAULT = 3


class Refunds(Workload):
    NAME = "refunds"
    SCRIPT = f"""
set -- $(cat)
[ -e "approved/$1" ] || exit {REJECTED}
echo "done $1 $2 $JOB_ID"
"""
    WORKER_FLAGS = (f"--reject-status={REJECTED}",)

    def __init__(self, stage: Stage, bootstrap: str, luck: random.Random) -> None:
        super().__init__(stage, bootstrap, luck)
        self._approved = stage.dir / "approved"
        self._approved.mkdir()
        self._operator = ThreadPoolExecutor(1)
        self._operating: Future[None]
        # The amount that each refund must pay.
        self._amounts: dict[str, str] = {}
        self._repeated_commands = 0

    def before_fault(self) -> None:
        refunds = [f"refund-{next(self.numbers)}" for _ in range(JOBS_PER_FAULT)]
        for refund in refunds:
            self.shop.queue("send", f"--id={refund}", f"{refund} 20")
        until("the refunds fail", lambda: self._failed() == refunds, WITHIN, every=0.3)

        self.shop.queue("pause")
        for refund in refunds:
            (self._approved / refund).touch()
            self._amounts[refund] = "20"

        corrected = self.luck.choice(refunds)
        self._amounts[corrected] = "25"
        commands = [["redrive"], ["send", f"--id={corrected}", "--replace", f"{corrected} 25"]]
        self._operating = self._operator.submit(self._run, self.luck.sample(commands, len(commands)))

    def after_fault(self) -> None:
        self._operating.result()
        self.shop.queue("resume")
        self.wait_until_only(delayed=0)

    def check(self) -> None:
        assert list(wrong_refunds(self.notes(), self._amounts)) == []

    def summary(self) -> str:
        return f"{len(self._amounts)} failed jobs were redriven or replaced; {self._repeated_commands} commands failed"

    def _failed(self) -> list[str]:
        jobs = json.loads(self.shop.queue("jobs", "--state=failed", "--json"))["jobs"]
        return [job["value"].split()[0] for job in jobs]

    def _run(self, commands: list[list[str]]) -> None:
        def succeeds(command: list[str]) -> bool:
            done = run(self.shop.argv(*command), 2 * WITHIN)
            assert done.returncode in (0, 1), done.stderr
            if done.returncode:
                self._repeated_commands += 1
                raise ValueError(done.stderr)
            return True

        for command in commands:
            until(f"{command} succeeds", lambda it=command: succeeds(it), 2 * WITHIN, every=0.2, ignoring=ValueError)
