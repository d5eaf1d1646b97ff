"""Runs the scenario of support/points/wiped.py."""

import pytest

from points import wiped


@pytest.mark.timeout(wiped.SECONDS)
def test_a_wiped_broker_gets_its_replicas_again(stage, report):
    wiped.play(stage, report)
