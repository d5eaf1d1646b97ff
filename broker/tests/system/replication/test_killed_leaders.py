"""Runs the scenario of support/points/leaders_killed.py."""

import pytest

from points import leaders_killed


@pytest.mark.timeout(leaders_killed.SECONDS)
def test_no_record_is_lost_while_leaders_are_killed(stage, report):
    leaders_killed.play(stage, report)
