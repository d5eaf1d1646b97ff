"""Runs the scenario of support/points/malformed.py."""

import pytest

from points import malformed


@pytest.mark.timeout(malformed.SECONDS)
def test_brokers_survive_malformed_requests(stage, report):
    malformed.play(stage, report)
