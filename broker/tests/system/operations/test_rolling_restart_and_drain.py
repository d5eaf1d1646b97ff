"""An operator restarts every process, one after the other, and then takes a broker out of the cluster, while producers
send: librdkafka and, if this machine has Java and Maven, the client of Apache Kafka.

Earlier each stop left partitions without a leader until the others had noticed, and no command emptied a broker.
"""

import pytest

import text
import verify
from clients import PythonProducer, read_all
from cluster import Cluster
from jars import classpath
from until import until

TITLE = "a rolling restart, and a broker that is drained and decommissioned, under load"
SECONDS = 240
TOPIC = "maintained"
PARTITIONS = 6
LINES = 200_000
LINES_PER_SECOND = 1_000
LEAVING = 4


def play(stage, report):
    cluster = Cluster(stage, brokers=(1, 2, 3, LEAVING)).start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    cluster.wait_no_problems("at the beginning")
    lines = text.numbered("maintained", LINES)
    client = PythonProducer(cluster.bootstrap, TOPIC, lines, LINES_PER_SECOND)
    client.start()
    java = _java_producer(stage, cluster)

    for node, process in cluster.nodes.items():
        code = process.terminate(within=30)
        report.check(f"node {node} stops cleanly", code == 0, f"exit code {code}")
        process.start()
        cluster.wait_no_problems(f"after the restart of node {node}")
    report.figure("rolling restart: longest time without an acknowledgement", client.longest_silence(), 1.0)

    drained = cluster.manager("drain", LEAVING)
    report.check("the broker is drained", drained.returncode == 0, (drained.stdout + drained.stderr).strip())
    gone = cluster.manager("decommission", LEAVING)
    report.check("the broker is decommissioned", gone.returncode == 0, (gone.stdout + gone.stderr).strip())
    cluster.brokers.pop(LEAVING).terminate(within=30)
    cluster.wait_no_problems("without the broker")
    client.stop()
    client.finish(within=120)
    if java:
        java.terminate(within=60)
        said = java.log.read_text()
        sent, failed = (said.count(f"producer_send_{how}") for how in ("success", "error"))
        report.check("nor did the producer in Java", sent > 100 and failed == 0, f"{sent} sent, {failed} failed")
    else:
        report.skip("the producer in Java, because java or mvn is missing")

    report.check("the producer saw no error", client.failed == [], str(client.failed[:3]))
    sent = [ack.line for ack in client.acknowledged]
    logs = [cluster.wait_same_logs(TOPIC, partition) for partition in range(PARTITIONS)]
    report.check("each partition has three equal logs", len(logs) == PARTITIONS)
    read = read_all(cluster.bootstrap, TOPIC, PARTITIONS)
    acknowledged = [(ack.partition, ack.offset, ack.line) for ack in client.acknowledged]
    report.check_none("no record is lost or doubled", verify.problems(read, acknowledged, complete=sent, sent=lines))


def _java_producer(stage, cluster):
    """Kafka's own test program, with the settings that its client has by default."""
    jars = classpath("java-tools")
    if jars is None:
        return None
    cluster.create_topic("by-java", PARTITIONS)
    config = stage.dir / "producer.properties"
    config.write_text("retries=2147483647\nenable.idempotence=true\n")
    words = ["--topic", "by-java", "--throughput", 200, "--producer.config", config]
    program = ["java", "-cp", jars, "org.apache.kafka.tools.VerifiableProducer"]
    java = stage.process("java", [*program, "--bootstrap-server", cluster.bootstrap, *words]).start()
    until("the producer in Java sends", lambda: "producer_send_success" in java.log.read_text(), 60)
    return java


@pytest.mark.timeout(SECONDS)
def test_a_rolling_restart_and_a_drain_work_under_load(stage, report):
    play(stage, report)
