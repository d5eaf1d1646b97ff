"""An operator moves a busy cluster into Flotilla again and again, with random mishaps before each move.

After a promotion that reports no problem, an independent comparison finds both clusters equal. After a forced promotion
a pipeline skips no work, and with Flotilla as the source it repeats none. After `copy-back` the source has every record
once. Once the operator has applied the remedies, the promotion must succeed, and `verify` must agree with the
comparison.

The source is Apache Kafka in one test, and Flotilla in the other, which also moves a queue with scheduled jobs.

New rounds begin for `E2E_DRILL_SECONDS`. `E2E_SEED=N` repeats the choices of a run. `E2E_DRILL_ACTIONS="A,B C,D"` plays
only those rounds, each of which lists mishaps and then one ending of drill/plan.py.
"""

import os

import pytest

from .drill import plan

LASTS = float(os.environ.get("E2E_DRILL_SECONDS", "120"))


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1200 + LASTS)
def test_a_promotion_from_kafka_is_exact_or_reports_a_problem(stage, report):
    plan.play(stage, report, lambda luck: plan.random_rounds(luck, LASTS, with_kafka=True), with_kafka=True)


@pytest.mark.long
@pytest.mark.timeout(1200 + LASTS)
def test_a_promotion_from_flotilla_is_exact_or_reports_a_problem(stage, report):
    plan.play(stage, report, lambda luck: plan.random_rounds(luck, LASTS, with_kafka=False), with_kafka=False)
