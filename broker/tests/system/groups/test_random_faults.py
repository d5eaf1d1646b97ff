"""Runs the scenario of support/points/faults.py."""

import pytest

from points import faults


@pytest.mark.timeout(faults.SECONDS)
def test_a_group_and_idempotent_producers_survive_random_faults(stage, report):
    faults.play(stage, report)
