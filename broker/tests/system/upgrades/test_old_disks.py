"""Runs the scenario of support/points/old_disks.py."""

import pytest

from points import old_disks


@pytest.mark.timeout(old_disks.SECONDS)
def test_the_data_directories_of_each_release_open(stage, report):
    old_disks.play(stage, report)
