"""Cuts a running load into whole cycles of the journal of broker 1.

A broker writes most of its segments when it folds a full file of its journal, which can be many seconds apart. A
measurement of a fixed time could miss that cost, or count it twice. Each fold ends with a new checkpoint.
"""

import time

from paired.side import WITHIN, Side
from until import until

from .clusters import journal_bytes, log_directory
from .sweep import Sweep

# The queues of a load that begins need this long to fill.
LEAD_IN_SECONDS = 0.5
# A journal counts as grown when it has kept its size for this many folds, which is once for each file.
STEADY_FOLDS = 2
MAX_WARM_UP_SECONDS = 120


class Folds:
    def __init__(self, side: Side, sweep: Sweep) -> None:
        self._side = side
        self._sweep = sweep

    def warm_up(self, seconds: float, notes: list[str]) -> None:
        """Waits until the journal has stopped growing, and at least `seconds`."""
        deadline = time.monotonic() + MAX_WARM_UP_SECONDS
        self.wait(seconds)

        steady = 0
        while steady < STEADY_FOLDS:
            if time.monotonic() > deadline:
                notes.append(f"The journal of {self._side.name} still grew after {MAX_WARM_UP_SECONDS} s.")
                return
            before = journal_bytes(self._side)
            self.wait(0)
            steady = steady + 1 if journal_bytes(self._side) == before else 0

    def lead_in(self) -> None:
        """Waits for the moment at which a measurement may begin."""
        self.wait(LEAD_IN_SECONDS)

    def wait(self, seconds: float) -> int:
        """Waits for the first end of a fold after `seconds`. Returns the number of folds that have ended.

        Large writes bypass the journal. So it also returns once the load has sent twice the size of the journal.
        """
        earliest = time.monotonic() + seconds
        sent_before = self._sweep.acknowledged_bytes
        checkpoints = [self._checkpoint()]

        def is_over() -> bool:
            self._sweep.check()
            checkpoint = self._checkpoint()
            has_folded = checkpoint != checkpoints[-1]
            if has_folded:
                checkpoints.append(checkpoint)

            sent = self._sweep.acknowledged_bytes - sent_before
            is_bypassed = len(checkpoints) == 1 and sent > 2 * journal_bytes(self._side)
            return time.monotonic() >= earliest and (has_folded or is_bypassed)

        until(f"{self._side.name} folds its journal", is_over, seconds + WITHIN, every=0.01)
        return len(checkpoints) - 1

    def _checkpoint(self) -> tuple[int, int]:
        found = (log_directory(self._side) / "checkpoint").stat()
        return found.st_ino, found.st_mtime_ns
