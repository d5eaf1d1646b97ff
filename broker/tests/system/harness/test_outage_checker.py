"""Tests that the fault drill finds silent and self-inflicted outages, and accepts other outages."""

import pytest

from system.storage.drill.outages import Outages

SILENT = "the status reports no problem"
SELF_INFLICTED = "the fault has left enough replicas"


@pytest.mark.parametrize(
    ("seconds", "expected", "problems", "findings"),
    [
        (30, [], [], []),
        (31, [], [], [SILENT, SELF_INFLICTED]),
        (31, ["orders/0"], [], [SILENT]),
        (31, ["orders/1"], ["a disk is full"], [SELF_INFLICTED]),
        (31, ["orders/0"], ["a broker is down"], []),
    ],
)
def test_a_long_outage_must_be_expected_and_reported(seconds, expected, problems, findings):
    outages = Outages()
    outages.expected = expected
    for moment in (100, 115, 100 + seconds):
        outages.note_failure("orders/0", moment, "no leader", problems)

    assert [finding.partition(",")[0] for finding in outages.findings] == findings


def test_a_success_ends_only_the_outage_of_its_partition():
    outages = Outages()
    for partition in ("orders/0", "orders/1"):
        outages.note_failure(partition, 100, "no leader", [])
    outages.note_success("orders/0")

    assert not outages.is_long("orders/0", 140)
    assert outages.is_long("orders/1", 140)
