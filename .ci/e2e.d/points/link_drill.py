"""An operator moves a busy cluster of Apache Kafka into Flotilla again and again, with random mishaps before each move.

After a promotion that reports no problem, an independent comparison finds both clusters equal. After a forced promotion
a pipeline skips no work, and after `copy-back` the source has every record once. Once the operator has applied the
remedies, the promotion must succeed, and `verify` must agree with the comparison.

New rounds begin for `E2E_DRILL_SECONDS`. `E2E_SEED=N` repeats the choices of a run. `E2E_DRILL_ACTIONS="A,B C,D"` plays
only those rounds, each of which lists mishaps and then one ending of moving/plan.py.
"""

import os
import shutil

from moving import plan
from report import Report
from stage import Stage

TITLE = "after an operator's random actions, a promotion from Apache Kafka reports a problem or leaves equal clusters"
LASTS = float(os.environ.get("E2E_DRILL_SECONDS", "240"))
SECONDS = int(1200 + LASTS)


def play(stage: Stage, report: Report) -> None:
    if not (shutil.which("java") and shutil.which("mvn")):
        report.skip("java or mvn is missing")
        return

    plan.play(stage, report, lambda luck: plan.random_rounds(luck, LASTS), with_kafka=True)
