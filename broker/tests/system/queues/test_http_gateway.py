"""Runs the scenario of support/points/over_http.py."""

import pytest

from points import over_http


@pytest.mark.timeout(over_http.SECONDS)
def test_http_and_kafka_clients_share_topics_through_a_failover(stage, report):
    over_http.play(stage, report)
