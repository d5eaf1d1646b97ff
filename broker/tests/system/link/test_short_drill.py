"""Two rounds of the drill of test_drill.py, with a node of Flotilla as the source. No JVM runs.

The first round has a rehearsal, a random mishap and a failback. The second round ends with a forced promotion.
`E2E_SEED` and `E2E_DRILL_ACTIONS` work as in the long drill.
"""

import random

import pytest

from .drill import endings, mishaps, plan

QUICK_MISHAPS = (
    mishaps.verify_under_load,
    mishaps.move_consumer_group_first,
    mishaps.move_share_group_first,
    mishaps.recreate_topic,
    mishaps.grow_source,
    mishaps.interrupt_link,
    mishaps.delete_uncopied_records,
    mishaps.delete_copied_records,
    mishaps.reset_consumer_group,
    mishaps.reset_share_group,
)


@pytest.mark.timeout(600)
def test_a_promotion_is_exact_or_reports_a_problem(stage, report):
    plan.play(stage, report, _rounds, with_kafka=False)


def _rounds(luck: random.Random) -> list[plan.Round]:
    first = plan.in_order([mishaps.rehearse_one_topic, luck.choice(QUICK_MISHAPS)])
    return [[*first, endings.fail_back], [endings.force]]
