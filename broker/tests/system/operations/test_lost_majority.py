"""Runs the scenario of support/points/lost_majority.py."""

import pytest

from points import lost_majority


@pytest.mark.timeout(lost_majority.SECONDS)
def test_the_last_replica_recovers_from_a_lost_majority(stage, report):
    lost_majority.play(stage, report)
