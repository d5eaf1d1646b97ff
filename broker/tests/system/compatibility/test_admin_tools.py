"""Runs the scenario of support/points/admin.py."""

import pytest

from points import admin


@pytest.mark.timeout(admin.SECONDS)
def test_kafkas_admin_clients_and_tools_work(stage, report):
    admin.play(stage, report)
