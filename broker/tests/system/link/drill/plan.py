"""Draws the rounds of a drill, and plays them. A round is a new link, some mishaps and an ending."""

import os
import random
import time
from collections.abc import Callable, Iterable, Iterator, Sequence

from report import Report
from stage import Stage

from . import endings, mishaps, outages
from .apache import ApacheKafka
from .drill import Drill

Action = Callable[[Drill], None]
Round = list[Action]
Plan = Callable[[random.Random], Iterable[Round]]

# The order within a round. The first ones need a healthy link, and the last ones leave the source impaired.
MISHAPS: list[Action] = [
    mishaps.verify_under_load,
    mishaps.move_consumer_group_first,
    mishaps.move_share_group_first,
    mishaps.rehearse_one_topic_and_delete_it,
    mishaps.rehearse_one_topic,
    mishaps.recreate_topic,
    mishaps.grow_source,
    mishaps.purge_key,
    outages.elect_uncleanly,
    outages.elect_uncleanly_twice,
    mishaps.interrupt_link,
    mishaps.delete_uncopied_records,
    mishaps.delete_copied_records,
    mishaps.reset_consumer_group,
    mishaps.reset_share_group,
    outages.hide_group,
    outages.hide_topic,
    outages.stop_coordinator,
    mishaps.leave_transaction_open,
]
# These mishaps leave the source impaired, so a round has at most one of them.
IMPAIRING = {outages.hide_group, outages.hide_topic, outages.stop_coordinator, mishaps.leave_transaction_open}
ENDINGS: list[Action] = [
    endings.rehearse,
    endings.rehearse_and_keep_copies,
    endings.fail_back,
    endings.fail_back_and_keep_copies,
    endings.force,
]


def play(stage: Stage, report: Report, plan: Plan, with_kafka: bool) -> None:
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    luck = random.Random(seed)
    plan_luck = random.Random(luck.random())

    drill = Drill(stage, report, random.Random(), ApacheKafka(stage) if with_kafka else None)
    try:
        for actions in _named_rounds() or plan(plan_luck):
            # Timing decides how many choices a round makes, which must not change the next round.
            drill.luck.seed(luck.random())
            report.say(f"----  {','.join(action.__name__ for action in actions)}")
            drill.link_anew()
            for action in actions:
                report.say(f"--    {action.__name__}")
                action(drill)
    finally:
        if drill.load:
            drill.load.abandon()

    report.check_none("the program has all subcommands of the drill", sorted(drill.lacking))
    if not _named_rounds():
        drill.applications.checker.check_applied()


def random_rounds(luck: random.Random, seconds: float, with_kafka: bool) -> Iterator[Round]:
    """No round begins after that time. The first is a forced promotion, which puts the relay's input at risk."""
    end = time.monotonic() + seconds
    yield [mishaps.verify_under_load, endings.force]

    possible = [mishap for mishap in MISHAPS if with_kafka or mishap.__module__ != outages.__name__]
    mishap_deck = _deck(luck, possible)
    ending_deck = _deck(luck, ENDINGS)

    waiting: list[Action] = []
    while True:
        drawn = dict.fromkeys([*waiting, *(next(mishap_deck) for _ in range(luck.randint(1, 3) - len(waiting)))])
        waiting = [mishap for mishap in drawn if mishap in IMPAIRING][1:]
        yield [*in_order(mishap for mishap in drawn if mishap not in waiting), next(ending_deck)]

        if time.monotonic() >= end:
            return


def in_order(chosen: Iterable[Action]) -> Round:
    return sorted(chosen, key=MISHAPS.index)


def _deck(luck: random.Random, actions: Sequence[Action]) -> Iterator[Action]:
    """Drawing without replacement gives every action a turn before any has a second one."""
    while True:
        yield from luck.sample(actions, len(actions))


def _named_rounds() -> list[Round]:
    by_name = {action.__name__: action for action in (*MISHAPS, *ENDINGS)}
    return [[by_name[name] for name in names.split(",")] for names in os.environ.get("E2E_DRILL_ACTIONS", "").split()]
