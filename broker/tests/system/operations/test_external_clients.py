"""Clients that can reach the brokers only through their outside listeners, as through the ports of a container.

Inside, the brokers advertise addresses at which nothing listens. Among themselves they use the name `localhost`.
"""

import pytest

from cluster import Cluster
from stage import binary, run

TITLE = "clients outside of the brokers' network"
SECONDS = 120


def play(stage, report):
    cluster = Cluster(stage)
    ports = {node: stage.port() for node in cluster.brokers}
    unreachable = {node: f"127.0.0.1:{stage.port()}" for node in cluster.brokers}
    listed = ",".join(f"{node}=localhost:{port}" for node, port in ports.items())
    for node, broker in cluster.brokers.items():
        broker.argv[broker.argv.index("--listen") + 1] = f"0.0.0.0:{cluster.peer_port[node]}"
        broker.argv += ["--insecure-listen", "--advertise-peer", f"localhost:{cluster.peer_port[node]}"]
        broker.argv += ["--advertise", unreachable[node]]
        broker.argv += ["--outside", f"127.0.0.1:{ports[node]}", "--outside-brokers", listed]
    cluster.start().wait_ready()

    inside = {broker["name"] for broker in cluster.metadata()["brokers"]}
    report.check(
        "clients inside get the inside addresses",
        inside == set(unreachable.values()),
        str(inside),
    )
    at = ("--bootstrap", f"127.0.0.1:{ports[1]}")
    verified = run([binary("broker"), "verify", "--seconds", "2", *at], within=90)
    report.check(
        "clients outside send to all brokers and read from them",
        verified.returncode == 0,
        verified.stdout + verified.stderr,
    )
    run([binary("broker"), "topic", "create", "lines", "--partitions", "3", *at], check=True)
    run([binary("broker"), "produce", "lines", "one", "two", *at], check=True)
    reader = ["kcat", "-b", at[1], "-G", "readers", "-X", "auto.offset.reset=earliest", "-c", "2", "lines"]
    read = run(reader, within=60)
    report.check(
        "a consumer group works outside", read.stdout.split() == ["one", "two"], read.stdout + read.stderr[-300:]
    )


@pytest.mark.timeout(SECONDS)
def test_clients_connect_from_outside_the_brokers_network(stage, report):
    play(stage, report)
