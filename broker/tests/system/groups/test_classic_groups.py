"""Runs the scenario of support/points/groups.py."""

import pytest

from points import groups


@pytest.mark.timeout(groups.SECONDS)
def test_groups_rebalance_after_killed_members_and_coordinators(stage, report):
    groups.play(stage, report)
