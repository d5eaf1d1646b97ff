"""Runs the scenario of support/points/all_killed.py."""

import pytest

from points import all_killed


@pytest.mark.timeout(all_killed.SECONDS)
def test_records_survive_a_kill_of_all_processes(stage, report):
    all_killed.play(stage, report)
