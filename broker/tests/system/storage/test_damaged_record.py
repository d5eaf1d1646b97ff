"""Runs the scenario of support/points/damaged.py."""

import pytest

from points import damaged


@pytest.mark.timeout(damaged.SECONDS)
def test_a_damaged_record_is_found_and_repaired(stage, report):
    damaged.play(stage, report)
