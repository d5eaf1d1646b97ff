"""Runs independent cases side by side, because each mostly waits for its backups.

`E2E_CASES=NAME,...` chooses cases by the names of their functions.
"""

import os
import queue
import threading
import traceback
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from report import Failed, Report
from stage import Stage

from .bucket import Bucket, Directory, Outcome
from .site import Site

AT_ONCE = 4
KEPT = "retention.ms=-1"
TIERED = (KEPT, "remote.storage.enable=true", "local.retention.bytes=0")
CLEANED = ("cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0")
# With these cluster configs, brokers delete from the bucket soon.
SHORT_PROMISES = {"bucket.undo.window.ms": 2_000, "bucket.erasure.deadline.ms": 5_000}


class Case:
    """The bucket, the clusters and the checks of one case."""

    def __init__(self, stage: Stage, report: Report, name: str) -> None:
        self.stage = stage
        self.name = name
        self.dir = stage.dir / name
        self.bucket = Directory(self.dir / "bucket")
        self._report = report
        self._sites: list[Site] = []
        self._has_failed = False

    def site(self, bucket: Bucket | None, **options: Any) -> Site:
        """A cluster that is not started yet. `options` are those of Site."""
        site = Site(self.stage, f"{self.name}-{len(self._sites) + 1}", bucket, **options)
        self._sites.append(site)
        return site

    def start(self, bucket: Bucket | None = None, **options: Any) -> Site:
        """A running cluster that backs up into `bucket`, or into the directory of the case."""
        site = self.site(bucket or self.bucket, **options).start()
        site.wait_bucket()
        return site

    def spare(self) -> Site:
        """A running, empty node without a bucket."""
        return self.site(None).start()

    def restore(self, target: Site, *words: object) -> dict[str, Any]:
        """Runs a restore that must succeed, and returns its JSON."""
        command = " ".join(map(str, ("restore", *words)))
        return self.succeeds(f"`{command}`", self.bucket.restore(target.bootstrap, *words))

    def check(self, law: str, holds: object, detail: object = "") -> bool:
        self._has_failed |= not holds
        return self._report.check(f"{self.name}: {law}", holds, "" if holds else str(detail))

    def same(self, law: str, found: object, expected: object) -> None:
        self.check(law, found == expected, f"found {str(found)[:500]}, expected {str(expected)[:500]}")

    def succeeds(self, what: str, outcome: Outcome) -> dict[str, Any]:
        if not self.check(f"{what} succeeds", outcome.code == 0, outcome):
            raise Failed(what)
        return outcome.said

    def refuses(self, law: str, outcome: Outcome, *named: str) -> None:
        """The command must exit with 1, and its message must contain each of `named`."""
        self.check(law, outcome.code == 1 and all(word in outcome.errors for word in named), outcome)

    def play(self, steps: "Steps") -> None:
        try:
            steps(self)
        except Failed:
            pass  # `check` has counted it.
        except Exception:
            self.check("the case completes", False, traceback.format_exc())

        for site in self._sites:
            if self._has_failed:
                site.kill()
            else:
                site.discard()


Steps = Callable[[Case], None]


def play_side_by_side(stage: Stage, report: Report, cases: Sequence[Steps]) -> None:
    chosen = os.environ.get("E2E_CASES")
    waiting: queue.SimpleQueue[Steps] = queue.SimpleQueue()
    for steps in cases:
        if not chosen or steps.__name__ in chosen.split(","):
            waiting.put(steps)

    def work() -> None:
        with suppress(queue.Empty):
            while True:
                steps = waiting.get_nowait()
                Case(stage, report, steps.__name__).play(steps)

    # Daemon threads let the point end at its time limit.
    workers = [threading.Thread(target=work, daemon=True) for _ in range(AT_ONCE)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
