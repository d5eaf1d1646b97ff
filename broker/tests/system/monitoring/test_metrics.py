"""Runs the scenario of support/points/monitored.py."""

import pytest

from points import monitored


@pytest.mark.timeout(monitored.SECONDS)
def test_metrics_and_health_checks_follow_failures(stage, report):
    monitored.play(stage, report)
