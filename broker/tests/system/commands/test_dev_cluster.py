"""Runs the scenario of support/points/dev.py."""

import pytest

from points import dev


@pytest.mark.timeout(dev.SECONDS)
def test_the_dev_cluster_serves_unmodified_clients(stage, report):
    dev.play(stage, report)
