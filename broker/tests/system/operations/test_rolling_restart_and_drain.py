"""Runs the scenario of support/points/maintained.py."""

import pytest

from points import maintained


@pytest.mark.timeout(maintained.SECONDS)
def test_a_rolling_restart_and_a_drain_work_under_load(stage, report):
    maintained.play(stage, report)
