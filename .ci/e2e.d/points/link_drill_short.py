"""Two rounds of the drill of link_drill.py, with a node of Flotilla as the source. No JVM runs.

The first round has a rehearsal, a random mishap and a failback. The second round ends with a forced promotion.
`E2E_SEED` and `E2E_DRILL_ACTIONS` work as in the long drill.
"""

import random

from moving import endings, mishaps, plan
from report import Report
from stage import Stage

TITLE = "a promotion after a rehearsal reports a problem or leaves equal clusters, and a forced one skips no work"
SECONDS = 600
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


def play(stage: Stage, report: Report) -> None:
    plan.play(stage, report, _rounds, with_kafka=False)


def _rounds(luck: random.Random) -> list[plan.Round]:
    first = plan.in_order([mishaps.rehearse_one_topic, luck.choice(QUICK_MISHAPS)])
    return [[*first, endings.fail_back], [endings.force]]
