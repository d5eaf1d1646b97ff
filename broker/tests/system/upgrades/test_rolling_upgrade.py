"""Runs the scenario of support/points/upgraded.py."""

import os

import pytest

from points import upgraded


@pytest.mark.long
@pytest.mark.old_build
@pytest.mark.skipif("E2E_OLD_BIN" not in os.environ, reason="E2E_OLD_BIN is not set: run .ci/upgrade")
@pytest.mark.timeout(upgraded.SECONDS)
def test_a_rolling_upgrade_works_under_load(stage, report):
    upgraded.play(stage, report)
