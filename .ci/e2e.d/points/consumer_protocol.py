"""Real clients with `group.protocol=consumer`, against three brokers. The scenarios are in group_clients."""

from cluster import Cluster
from group_clients import consumers, libraries, tools
from group_clients.admin import Admin, serves
from report import Report
from stage import Stage

TITLE = "consumer groups of KIP-848 with Java, librdkafka, franz-go and Kafka's tools"
SECONDS = 900
CONSUMER_GROUP_HEARTBEAT = 68


def play(stage: Stage, report: Report) -> None:
    cluster = Cluster(stage).start().wait_ready()
    admin = Admin(cluster)
    admin.wait("the brokers serve KIP-848", lambda: serves(cluster, CONSUMER_GROUP_HEARTBEAT))
    started = libraries.start(stage, report, cluster.bootstrap)
    for scenario in consumers.SCENARIOS:
        for library in started:
            scenario(report, admin, library)
    if jars := libraries.java():
        tools.consumer_groups(tools.Tools(report, admin, jars), started[-1])
