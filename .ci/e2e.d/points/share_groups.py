"""Real share consumers, against three brokers. The scenarios are in group_clients."""

from cluster import Cluster
from group_clients import libraries, limits, tools, workers
from group_clients.admin import Admin, serves
from report import Report
from stage import Stage

TITLE = "share groups with Java, librdkafka, franz-go and Kafka's tools"
SECONDS = 900
SHARE_FETCH = 78


def play(stage: Stage, report: Report) -> None:
    cluster = Cluster(stage, over_http=True).start().wait_ready()
    admin = Admin(cluster)
    admin.wait("the brokers serve share groups", lambda: serves(cluster, SHARE_FETCH))
    started = libraries.start(stage, report, cluster.bootstrap)
    for scenario in (*workers.SCENARIOS, limits.quota):
        for library in started:
            scenario(report, admin, library)
    workers.compacted_topic(report, admin, started)
    workers.leader_killed(report, admin, started)
    if jars := libraries.java():
        tools.share_groups(tools.Tools(report, admin, jars), started[-1])
    limits.acls(report, admin, started)
