"""Runs the scenario of support/points/outside.py."""

import pytest

from points import outside


@pytest.mark.timeout(outside.SECONDS)
def test_clients_connect_from_outside_the_brokers_network(stage, report):
    outside.play(stage, report)
