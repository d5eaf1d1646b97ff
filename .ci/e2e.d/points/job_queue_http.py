"""The job queue over HTTP, and groups of all types as an operator sees them. The parts are in ../job_queue."""

from cluster import Cluster
from job_queue import delays, leases, operators, redrive, rights, workers

TITLE = "the job queue over HTTP with `flotilla queue work`, and all types of groups for operators"
SECONDS = 400


def play(stage, report):
    cluster = Cluster(stage, over_http=True).start().wait_ready()
    leases.play(report, cluster)
    operators.play(report, cluster)
    redrive.play(report, cluster)
    delays.play(report, cluster)
    workers.play(stage, report, cluster)
    cluster.kill_all()
    rights.play(stage, report)
