"""Runs the scenario of support/points/disk_full.py."""

import pytest

from points import disk_full


@pytest.mark.timeout(disk_full.SECONDS)
def test_a_full_disk_refuses_records_and_recovers(stage, report):
    disk_full.play(stage, report)
