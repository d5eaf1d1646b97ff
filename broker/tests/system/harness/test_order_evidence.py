"""Each check of the drill of an ordered queue can fail."""

import pytest

from system.queues.ordered_drill.evidence import violations

FIRST = "start http a 0, done http a 0"


@pytest.mark.parametrize(
    ("notes", "expected"),
    [
        (
            f"{FIRST}, start java a 1, failed java a 1, start java a 1, done java a 1, start http a 1, done http a 1",
            None,
        ),
        (f"{FIRST}, start java a 1, killed java, start http a 1, done http a 1", None),
        (f"{FIRST}, killed http, start java a 0, done java a 0, start java a 1, done java a 1", None),
        (f"{FIRST}, start java a 1, start http a 1, done http a 1", "while java runs"),
        ("start http a 0, failed http a 0, start java a 1, done java a 1", "after job -1"),
        (f"{FIRST}, start java a 0, done java a 0, start java a 1, done java a 1", "although http has done"),
        (FIRST, "has 2 jobs"),
    ],
)
def test_the_checker_finds_exactly_the_planted_fault(notes, expected):
    found = list(violations(notes.split(", "), {"a": 2}))
    assert [expected in violation for violation in found] == ([True] if expected else [])
