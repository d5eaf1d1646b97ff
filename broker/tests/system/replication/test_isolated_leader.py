"""Runs the scenario of support/points/cut_off.py."""

import pytest

from points import cut_off


@pytest.mark.timeout(cut_off.SECONDS)
def test_a_leader_that_is_cut_off_from_its_peers_is_replaced(stage, report):
    cut_off.play(stage, report)
