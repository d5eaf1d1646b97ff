"""Runs the scenario of support/points/secured.py."""

import pytest

from points import secured


@pytest.mark.timeout(secured.SECONDS)
def test_clients_work_with_tls_sasl_and_acls(stage, report):
    secured.play(stage, report)
