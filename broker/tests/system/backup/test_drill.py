"""An operator makes a random series of restores, rollbacks and mistakes on three nodes under load.

After each restore, the command has either reported a problem, or the data is exactly what it says it has restored.
A job queue and a pipeline that deletes its input must also keep their state.

Every drill has a rollback, an undo and a prune, and ends with the loss of all disks. Random actions fill the rest of
`E2E_DRILL_SECONDS`. `E2E_SEED=N` repeats the choices of a run. `E2E_DRILL_ACTIONS=NAME,...` runs only those functions
of actions.py, in that order.
"""

import os
import random
import time
from collections.abc import Iterator

import pytest

from report import Failed

from . import actions
from .drill import Drill

LASTS = float(os.environ.get("E2E_DRILL_SECONDS", "0"))


@pytest.mark.long
@pytest.mark.timeout(900 + LASTS)
def test_a_restore_is_exact_or_reports_a_problem(stage, report):
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    luck = random.Random(seed)
    plan = _plan(random.Random(luck.random()), time.monotonic() + LASTS)

    drill = Drill(stage, report, luck)
    failed_before = report.failed
    try:
        drill.live.resume()
        drill.live.settle()
        for action in plan:
            report.say(f"----  {action.__name__}")
            action(drill)
            drill.check_unharmed()

            # Later actions would build on a history that is wrong.
            if report.failed > failed_before:
                raise Failed(action.__name__)
    finally:
        if drill.live.load:
            drill.live.load.abandon()

    if not os.environ.get("E2E_DRILL_ACTIONS"):
        drill.applications.check_applied()


def _plan(luck: random.Random, end: float) -> Iterator[actions.Action]:
    if names := os.environ.get("E2E_DRILL_ACTIONS"):
        yield from (getattr(actions, name) for name in names.split(","))
        return

    required = [actions.roll_back, actions.prune]
    required.insert(luck.randint(1, len(required)), actions.undo)
    yield from required

    # Drawing without replacement gives every action a turn before any has a second one.
    while time.monotonic() < end:
        for action in luck.sample(actions.ALL, len(actions.ALL)):
            if time.monotonic() < end:
                yield action

    yield actions.restore_after_disaster
