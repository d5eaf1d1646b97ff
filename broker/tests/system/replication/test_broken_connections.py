"""Runs the scenario of support/points/links_broken.py."""

import pytest

from points import links_broken


@pytest.mark.timeout(links_broken.SECONDS)
def test_idempotent_producers_survive_broken_peer_connections(stage, report):
    links_broken.play(stage, report)
