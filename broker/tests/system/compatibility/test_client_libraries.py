"""Runs the scenario of support/points/clients.py."""

import pytest

from points import clients


@pytest.mark.timeout(clients.SECONDS)
def test_a_client_of_each_language_works(stage, report):
    clients.play(stage, report)
