"""Cluster configs from files, variables, Kafka's requests and `flotilla cluster config`; the log level; SIGHUP; NAT."""

import signal

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ConfigSource

from cluster import NOT_YET
from report import Report
from system.harness.commands import WITHIN, NoStatus
from system.harness.node import Node, own_address
from until import until

from .configured import ConfiguredNodes

HOUR_MS = 3_600_000


class Cluster(ConfiguredNodes):
    def configure_node(self, node, more):
        listed = ", ".join(f'"{100 + other}={host}"' for other, host in self.hosts.items())
        self.configure(node, f"id = {node}\nmanagers = [{listed}]\n{more}")

    def reload(self, node, expected="Reloaded the settings"):
        process = self.brokers[node]
        position = process.log_size()
        process.child.send_signal(signal.SIGHUP)
        until(f"node {node} says: {expected}", lambda: expected in process.log_since(position), WITHIN)
        return process.log_since(position)

    def described(self, node, kind, name):
        admin = AdminClient({"bootstrap.servers": self.hosts[node], "log_level": 0})
        resource = ConfigResource(kind, name)
        return admin.describe_configs([resource])[resource].result(WITHIN)

    def wait_config(self, name, value):
        def counts():
            return all(self.described(node, "broker", str(node))[name].value == str(value) for node in self.hosts)

        until(f"all brokers have {name}={value}", counts, WITHIN, every=0.1, ignoring=NOT_YET)


@pytest.mark.timeout(300)
def test_settings_change_while_the_cluster_runs(stage, report):
    cluster = Cluster(stage, env={"FLOTILLA_NUM_PARTITIONS": "4", "FLOTILLA_NUM_IO_THREADS": "8"})
    for node in cluster.hosts:
        cluster.configure_node(node, 'log.retention.hours = 2\nmax.connections = 900\nlog-level = "info"')
    cluster.start(*cluster.hosts)
    cluster.use(*cluster.hosts.values())
    cluster.wait_healthy()
    from_files(cluster, report)
    at_run_time(cluster, report)
    reloaded(cluster, report)
    confirmed(cluster, report)
    log_level(cluster, report)
    stage.kill_all()
    behind_nat(stage, report)


def from_files(cluster, report):
    cluster.run("produce", "orders", "first", "-p", 0)
    partitions = len(cluster.json("topic", "describe", "orders")["partitions"])
    retention = cluster.described(2, "topic", "orders")["retention.ms"]
    found = partitions, retention.value, ConfigSource(retention.source)
    expected = 4, str(2 * HOUR_MS), ConfigSource.STATIC_BROKER_CONFIG
    report.check("a topic that is created on first use has the defaults of the brokers", found == expected, found)
    warned = "FLOTILLA_NUM_IO_THREADS is not a known setting" in cluster.brokers[1].log_since(0)
    report.check("an unknown variable gets a warning", warned)


def at_run_time(cluster, report):
    admin = AdminClient({"bootstrap.servers": cluster.hosts[1], "log_level": 0})
    entry = ConfigEntry("message.max.bytes", "2000", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource("broker", "1", incremental_configs=[entry])
    admin.incremental_alter_configs([resource])[resource].result(WITHIN)
    cluster.wait_config("message.max.bytes", 2000)
    refused = [cluster.run("produce", "orders", "x" * 3000, "-p", number, check=False) for number in range(4)]
    codes = [it.returncode for it in refused]
    report.check("what is set for one broker counts on all", codes == [1] * 4, refused[0].stderr)
    cluster.run("cluster", "config", "reset", "message.max.bytes")
    cluster.wait_config("message.max.bytes", 1048588)
    report.check("a reset brings the default back", cluster.run("produce", "orders", "x" * 3000).returncode == 0)

    cluster.run("topic", "create", "kept", "-p", 1, "-c", "retention.ms=-1")
    cluster.run("produce", "kept", "stays")
    said = cluster.run("cluster", "config", "set", "log.retention.ms=1ms").stderr
    is_told = "means 1 millisecond" in said and "deletes up to 2 records in 1 topic." in said
    report.check("the command says what it has understood, and what that deletes", is_told, said)
    until("retention empties the topic", lambda: not cluster.run("consume", "orders", "-o", "start").stdout, WITHIN)
    kept = cluster.run("consume", "kept", "-o", "start").stdout
    report.check("a shorter default deletes records, but not those of a topic with its own", kept == "stays\n", kept)
    listed = {it["name"]: (it["value"], it["source"]) for it in cluster.json("cluster", "config")["configs"]}
    found = listed["log.retention.ms"], listed["num.partitions"]
    report.check("the list names each source", found == (("1", "dynamic"), ("4", "file")), listed)
    cluster.run("cluster", "config", "reset", "log.retention.ms")


def reloaded(cluster, report):
    def notices():
        return [notice for notice in cluster.status()["notices"] if "disagree" in notice]

    cluster.configure_node(1, 'log.retention.hours = 1\nmax.connections = 900\nmax.connections.x = 1\nrack = "a"')
    said = cluster.reload(1, "cannot reload the settings")
    report.check("SIGHUP with a wrong file changes nothing, and names the line", "line 6" in said, said)
    cluster.configure_node(1, 'log.retention.hours = 1\nrack = "a"')
    said = cluster.reload(1)
    report.check("SIGHUP names the settings that need a restart", "require a restart: rack" in said, said)
    notice = until("the status has a notice", notices, WITHIN, ignoring=NoStatus)
    value = cluster.run("cluster", "config", "get", "log.retention.ms").stdout
    report.check("while the files disagree, the value stays", value == f"{2 * HOUR_MS}\n", notice)
    for node in (2, 3):
        cluster.configure_node(node, "log.retention.hours = 1")
        cluster.reload(node)
    cluster.wait_config("log.retention.ms", HOUR_MS)
    report.check("once they agree, it changes", not notices())


def confirmed(cluster: Cluster, report: Report) -> None:
    cluster.run("produce", "orders", "precious")
    for node in cluster.hosts:
        cluster.configure_node(node, "log.retention.hours = 1\nlog.retention.ms = 30")
        cluster.reload(node, "deletes up to 1 record in 1 topic")

    def waiting() -> bool:
        return sum("config confirm" in notice for notice in cluster.status()["notices"]) == 3

    until("the status has a notice for each file", waiting, WITHIN, ignoring=NoStatus)
    kept = cluster.run("consume", "orders", "-o", "start").stdout
    report.check("a reload that would delete records waits", kept == "precious\n", kept)

    said = cluster.run("cluster", "config", "confirm").stderr
    report.check("the confirmation counts the records", "deletes up to 1 record in 1 topic" in said, said)
    cluster.wait_config("log.retention.ms", 30)


def log_level(cluster, report):
    def debugs():
        """The nodes that write a line of level DEBUG while a client connects to each."""
        begin = {node: process.log_size() for node, process in cluster.brokers.items()}
        for node in cluster.hosts:
            cluster.described(node, "broker", str(node))
        return [node for node, position in begin.items() if "DEBUG" in cluster.brokers[node].log_since(position)]

    cluster.configure_node(2, 'log-level = "debug"')
    cluster.reload(2)
    found = debugs()
    report.check("SIGHUP changes the log level of one node", found == [2], found)
    for level, expected in (("debug", [1, 2, 3]), ("warn", [])):
        cluster.run("cluster", "config", "set", f"log.level={level}")
        cluster.wait_config("log.level", level)
        found = debugs()
        report.check(f"log.level={level} counts on all nodes", found == expected, found)


def behind_nat(stage, report):
    """Nothing listens at `host`, as in a container that publishes only its Kafka port."""
    bound = own_address()
    node = Node(stage, "--bind", bound, name="behind-nat", default_ports=True).start()

    admin = AdminClient({"bootstrap.servers": bound, "log_level": 0})
    hosts = [broker.host for broker in admin.list_topics(timeout=WITHIN).brokers.values()]
    report.check("a single node that cannot reach its own host starts", hosts == [node.host], hosts)
