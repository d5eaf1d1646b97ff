"""Each check of the worker drill accepts a correct history, and notices each fault that it is meant for."""

import pytest

from .worker_drill.evidence import broken_holds, missed_turns, wrong_refunds, wrong_reminders, wrong_versions

HELD = "start a order, done a order, start a pay, held a"
PAY = "start a pay, done a pay"
SHIP = "start a ship, done a ship"


def _reminders(notes):
    return wrong_reminders(notes, {"1"})


def _refunds(notes):
    return wrong_refunds(notes, {"a": "25"})


def _busy(jobs):
    return ", ".join(f"start w ann {number} 1" for number in range(jobs))


@pytest.mark.parametrize(
    ("check", "notes", "violation"),
    [
        (_reminders, "ran 1 500 500, killed w, ran 1 500 900", None),
        (_reminders, "ran 1 500 499", "early"),
        (_reminders, "killed w", "has not run"),
        (missed_turns, f"ready eve, {_busy(3)}, start w eve 0 1", None),
        (missed_turns, f"ready eve, {_busy(4)}, start w eve 0 2", None),
        (missed_turns, f"ready eve, {_busy(4)}, start w eve 0 1", "has waited"),
        (missed_turns, f"ready eve, {_busy(1)}", "no turn"),
        (broken_holds, f"{HELD}, retry a, {PAY}, killed w, {PAY}, {SHIP}", None),
        (broken_holds, f"{HELD}, discard a, {SHIP}", None),
        (broken_holds, f"{HELD}, start a pay, discard a, {SHIP}", "before the operator"),
        (broken_holds, "start a pay, start a ship", "before the operator"),
        (broken_holds, f"{HELD}, retry a, {SHIP}, {PAY}", "after a retry"),
        (broken_holds, f"{HELD}, discard a, {PAY}, {SHIP}", "after a discard"),
        (broken_holds, f"{HELD}, discard a", "after a discard"),
        (wrong_versions, "confirmed a 0, start a 0, killed w, start a 1, confirmed a 1, done a 1", None),
        (wrong_versions, "confirmed a 1, start a 0, start a 1, done a 1", "has replaced it"),
        (wrong_versions, "start a 0, confirmed a 1, done a 0, start a 1, done a 1", "has replaced it"),
        (wrong_versions, "start a 0, done a 0, confirmed a 1", "done last"),
        (_refunds, "done a 25 0:7, killed w, done a 25 0:7", None),
        (_refunds, "done a 20 0:6", "the amount is 25"),
        (_refunds, "done a 25 0:6, done a 25 0:7", "by 2 jobs"),
        (_refunds, "killed w", "by 0 jobs"),
    ],
)
def test_the_check_finds_only_the_violation(check, notes, violation):
    found = list(check(notes.split(", ")))

    assert [violation in text for text in found] == [True] if violation else found == [], found
