"""Runs the scenario of support/points/durability.py."""

import pytest

from points import durability


@pytest.mark.timeout(durability.SECONDS)
def test_nothing_is_acknowledged_before_it_is_durable(stage, report):
    durability.play(stage, report)
