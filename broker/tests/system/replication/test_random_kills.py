"""Runs the scenario of support/points/killed_often.py."""

import pytest

from points import killed_often


@pytest.mark.timeout(killed_often.SECONDS)
def test_nodes_recover_from_kills_at_random_moments(stage, report):
    killed_often.play(stage, report)
