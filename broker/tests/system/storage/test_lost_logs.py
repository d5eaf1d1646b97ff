"""Runs the scenario of support/points/lost_logs.py."""

import pytest

from points import lost_logs


@pytest.mark.timeout(lost_logs.SECONDS)
def test_logs_that_vanish_from_one_disk_lose_no_record(stage, report):
    lost_logs.play(stage, report)
