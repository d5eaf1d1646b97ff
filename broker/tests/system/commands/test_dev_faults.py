"""Runs the scenario of support/points/dev_broken.py."""

import pytest

from points import dev_broken


@pytest.mark.timeout(dev_broken.SECONDS)
def test_the_dev_cluster_kills_pauses_and_cuts_off_its_nodes(stage, report):
    dev_broken.play(stage, report)
