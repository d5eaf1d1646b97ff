"""Runs the scenario of support/points/checked.py."""

import pytest

from points import checked


@pytest.mark.timeout(checked.SECONDS)
def test_verify_bench_produce_and_consume_survive_killed_brokers(stage, report):
    checked.play(stage, report)
