"""Runs the scenario of support/points/greedy.py."""

import pytest

from points import greedy


@pytest.mark.timeout(greedy.SECONDS)
def test_greedy_clients_do_not_stop_other_clients(stage, report):
    greedy.play(stage, report)
