"""Runs the scenario of support/points/abuse.py."""

import pytest

from points import abuse


@pytest.mark.timeout(abuse.SECONDS)
def test_nodes_keep_serving_while_their_ports_are_abused(stage, report):
    abuse.play(stage, report)
