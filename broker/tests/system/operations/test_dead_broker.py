"""Runs the scenario of support/points/broker_lost.py."""

import pytest

from points import broker_lost


@pytest.mark.timeout(broker_lost.SECONDS)
def test_the_replicas_of_a_dead_broker_are_replaced(stage, report):
    broker_lost.play(stage, report)
