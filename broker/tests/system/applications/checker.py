"""The invariants of the applications, in a cluster that a restore or a promotion has filled."""

from collections.abc import Collection

from raw_client import Client
from report import Report

from . import job_queue, relay
from .job_queue import QueueState
from .journal import Journal
from .relay import RelayState

SETTLED = "no job that was settled before the recovery point runs again"
UNSETTLED = "no unsettled job is lost"
SCHEDULED = "no scheduled job runs early"
INPUTS = "no input is skipped"


class Checker:
    """Also counts how many jobs or inputs could have broken each invariant."""

    def __init__(self, report: Report, has_queue: bool = True) -> None:
        self._report = report
        self._has_queue = has_queue
        self._at_risk = dict.fromkeys((SETTLED, UNSETTLED, SCHEDULED, INPUTS) if has_queue else (INPUTS,), 0)

    def check(self, client: Client, bootstrap: str, journal: Journal, point_ms: int) -> None:
        if self._has_queue:
            self.check_queue(job_queue.inspect(client, bootstrap, journal), journal, point_ms)
        self.check_relay(relay.inspect(client, bootstrap), journal, point_ms)

    def check_queue(self, found: QueueState, journal: Journal, point_ms: int) -> None:
        jobs = {offset: job for offset, job in journal.jobs.items() if job.sent_ms < point_ms or offset < found.end}
        settled = {offset for offset, job in jobs.items() if job.settled_ms is not None and job.settled_ms < point_ms}
        unsettled = {offset for offset, job in jobs.items() if not job.is_taken}
        scheduled = {offset for offset in unsettled if jobs[offset].due_ms > found.time_ms}

        self._judge(SETTLED, len(settled), settled & (found.listed | found.delivered))
        self._judge(UNSETTLED, len(unsettled), unsettled - found.listed)
        self._judge(SCHEDULED, len(scheduled), scheduled & found.delivered)

    def check_relay(self, found: RelayState, journal: Journal, point_ms: int) -> None:
        inputs = {at: it for at, it in journal.inputs.items() if it.sent_ms < point_ms or at < found.input.end}
        unprocessed = {offset: it for offset, it in inputs.items() if it.value not in found.output}
        waiting = {value for offset, (_, value) in found.input.records.items() if offset >= found.position}

        skipped = [offset for offset, it in unprocessed.items() if it.value not in waiting]
        # A position beyond the end would skip future input.
        skipped += range(found.input.end, found.position)
        self._judge(INPUTS, sum(it.is_deleted for it in unprocessed.values()), skipped)

    def check_applied(self) -> None:
        idle = [law for law, count in self._at_risk.items() if count == 0]
        self._report.check_none("each invariant of the applications was put to the test", idle)

    def _judge(self, law: str, at_risk: int, wrong: Collection[int]) -> None:
        self._at_risk[law] += at_risk
        detail = f"broken at {len(wrong)} offsets, from {min(wrong)} to {max(wrong)}" if wrong else ""
        self._report.check(f"{law}: {at_risk} at risk", not wrong, detail)
