"""Runs the scenario of .ci/e2e.d/points/wiped.py."""

import pytest

from points import wiped


@pytest.mark.timeout(wiped.SECONDS)
def test_a_wiped_broker_gets_its_replicas_again(stage, report):
    wiped.play(stage, report)
