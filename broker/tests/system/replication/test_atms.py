"""Runs the scenario of support/points/atms.py."""

import pytest

from points import atms


@pytest.mark.timeout(atms.SECONDS)
def test_three_atms_share_one_bank(stage, report):
    atms.play(stage, report)
