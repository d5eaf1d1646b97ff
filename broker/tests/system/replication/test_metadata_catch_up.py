"""Runs the scenario of support/points/managers_behind.py."""

import pytest

from points import managers_behind


@pytest.mark.timeout(managers_behind.SECONDS)
def test_returning_nodes_catch_up_from_a_metadata_snapshot(stage, report):
    managers_behind.play(stage, report)
