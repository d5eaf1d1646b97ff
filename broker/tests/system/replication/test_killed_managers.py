"""Runs the scenario of support/points/managers_killed.py."""

import pytest

from points import managers_killed


@pytest.mark.timeout(managers_killed.SECONDS)
def test_metadata_survives_killed_managers(stage, report):
    managers_killed.play(stage, report)
