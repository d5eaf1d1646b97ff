"""Runs the scenario of support/points/frameworks.py."""

import pytest

from points import frameworks


@pytest.mark.long
@pytest.mark.timeout(frameworks.SECONDS)
def test_streams_connect_and_spring_kafka_work(stage, report):
    frameworks.play(stage, report)
