"""The job queue over HTTP, and groups of all types as an operator sees them. The parts are in ../job_queue."""

import pytest

from cluster import Cluster

from . import delays, leases, operators, redrive, rights, workers


@pytest.mark.long
@pytest.mark.timeout(400)
def test_the_job_queue_works_over_http(stage, report):
    cluster = Cluster(stage, over_http=True).start().wait_ready()
    leases.play(report, cluster)
    operators.play(report, cluster)
    redrive.play(report, cluster)
    delays.play(report, cluster)
    workers.play(stage, report, cluster)


def test_acls_and_quotas_apply_to_workers(stage, report, start_nodes):
    rights.play(stage, report, start_nodes(1, with_tls=True))
