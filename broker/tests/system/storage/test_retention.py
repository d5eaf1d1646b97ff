"""Runs the scenario of support/points/retention.py."""

import pytest

from points import retention


@pytest.mark.timeout(retention.SECONDS)
def test_retention_deletes_old_records_and_frees_the_disk(stage, report):
    retention.play(stage, report)
