"""Runs the scenario of support/points/console.py."""

import pytest

from points import console


@pytest.mark.timeout(console.SECONDS)
def test_the_console_shows_brokers_and_their_failures(stage, report):
    console.play(stage, report)
