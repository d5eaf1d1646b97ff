"""Shows that each invariant of the drills' applications fails for doctored data, and allows a correct restore."""

from dataclasses import replace
from typing import Any

import pytest

from recovery.contents import Partition
from report import Report
from system.applications.checker import INPUTS, SCHEDULED, SETTLED, UNSETTLED, Checker
from system.applications.job_queue import QueueState
from system.applications.journal import Input, Job, Journal
from system.applications.relay import RelayState

POINT_MS = 250
JOURNAL = Journal(
    jobs={
        0: Job(100, due_ms=9_000),
        1: Job(100, due_ms=100, is_taken=True, settled_ms=200),
        2: Job(200, due_ms=200, is_taken=True, settled_ms=300),
        3: Job(200, due_ms=200),
        4: Job(300, due_ms=300),
    },
    inputs={0: Input("a", 100, is_deleted=True), 1: Input("b", 200, is_deleted=True), 2: Input("c", 300)},
)
QUEUE = QueueState(end=4, listed={0, 2, 3}, delivered={2, 3}, time_ms=1_000)
RELAY = RelayState(Partition(1, 2, {1: (None, "b")}), position=1, output={"a"})


def failures(queue: QueueState = QUEUE, relay: RelayState = RELAY) -> list[str]:
    report = Report()
    checker = Checker(report)
    checker.check_queue(queue, JOURNAL, POINT_MS)
    checker.check_relay(relay, JOURNAL, POINT_MS)
    checker.check_applied()
    return list(report.failures)


def test_what_happened_after_the_recovery_point_may_be_missing() -> None:
    assert failures() == []


@pytest.mark.parametrize(
    ("change", "law"),
    [
        ({"listed": {0, 1, 3}}, SETTLED),
        ({"delivered": {1}}, SETTLED),
        ({"listed": {3}}, UNSETTLED),
        ({"listed": {0}, "end": 3}, UNSETTLED),
        ({"end": 5}, UNSETTLED),
        ({"delivered": {0}}, SCHEDULED),
    ],
)
def test_a_wrong_queue_is_found(change: dict[str, Any], law: str) -> None:
    (failure,) = failures(queue=replace(QUEUE, **change))
    assert law in failure


@pytest.mark.parametrize("change", [{"input": Partition(2, 2)}, {"position": 2}, {"output": set()}])
def test_skipped_input_is_found(change: dict[str, Any]) -> None:
    (failure,) = failures(relay=replace(RELAY, **change))
    assert INPUTS in failure


def test_a_drill_that_has_risked_no_input_fails() -> None:
    (failure,) = failures(relay=replace(RELAY, output={"a", "b"}))
    assert "put to the test" in failure
