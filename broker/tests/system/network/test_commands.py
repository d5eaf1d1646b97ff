"""Our commands carry a record that needs longer on their link than their request timeouts of 10 and 30 s."""

import os

import pytest

import linked
from recovery.site import Site
from report import Report
from shaped.client import Client
from shaped.network import Network
from shaped.nodes import Nodes
from stage import Stage, binary

from .meter import Meter

pytestmark = [pytest.mark.long, pytest.mark.needs("root", "ip", "tc"), pytest.mark.timeout(600)]

# The record needs 42 s.
MBIT = 2
RECORD_BYTES = 10_000_000
MOST_TRAFFIC = 1.2
# The machines.
BROKER = 1
REMOTE = 2
# With these flags, `consume` prints the size of each record.
SIZES = ("--from-beginning", "--format", r"%V\n")


@pytest.fixture
def cluster(stage: Stage, network: Network, tls: bool) -> Nodes:
    network.limit(MBIT)

    cluster = Nodes(stage, network, tls, [BROKER])
    cluster.brokers[BROKER].argv.append("--default-replicas=1")
    return cluster.start().wait_ready()


@pytest.fixture(autouse=True)
def topic(client: Client) -> None:
    client.create("large", [[BROKER]])


def test_produce(stage: Stage, network: Network, cluster: Nodes, report: Report) -> None:
    file = stage.dir / "record"
    file.write_text(os.urandom(RECORD_BYTES // 2).hex())

    meter = Meter(network, [BROKER], RECORD_BYTES, MOST_TRAFFIC)
    with network.on(REMOTE), file.open() as record:
        meter.wait_success(stage.process("produce", _command(cluster, "produce"), stdin=record).start())

    report.note(f"produce at {MBIT} Mbit/s", str(meter))
    sizes = cluster.broker("consume", "large", *SIZES, *cluster.tls_flags)
    assert sizes.split() == [str(RECORD_BYTES)]


def test_consume(stage: Stage, network: Network, cluster: Nodes, client: Client, report: Report) -> None:
    client.send("large", RECORD_BYTES)
    command = stage.process("consume", _command(cluster, "consume", *SIZES))

    meter = Meter(network, [REMOTE], RECORD_BYTES, MOST_TRAFFIC)
    with network.on(REMOTE):
        meter.wait_success(command.start())

    report.note(f"consume at {MBIT} Mbit/s", str(meter))
    assert command.log_since().splitlines().count(str(RECORD_BYTES)) == 1


def test_link_reads(stage: Stage, network: Network, cluster: Nodes, client: Client, report: Report) -> None:
    client.send("large", RECORD_BYTES)
    flags = ["--from-certs", str(cluster.certs)] if cluster.certs else []

    with network.on(REMOTE):
        standby = Site(stage, "standby").start()
        meter = Meter(network, [REMOTE], RECORD_BYTES, MOST_TRAFFIC)
        linked.Link(stage, cluster.bootstrap, standby.bootstrap, *flags).start()
        meter.wait("the record is copied", lambda: standby.metric("flotilla_log_bytes") >= RECORD_BYTES)

        report.note(f"a link that reads at {MBIT} Mbit/s", str(meter))
        sizes = standby.command("consume", "large", *SIZES)
        assert sizes.split() == [str(RECORD_BYTES)]


def test_link_writes(stage: Stage, network: Network, cluster: Nodes, report: Report) -> None:
    with network.on(REMOTE):
        source = Site(stage, "source").start()
        writer = Client(source.bootstrap)
        writer.create("copied", [[1]])
        writer.send("copied", RECORD_BYTES)

        meter = Meter(network, [BROKER], RECORD_BYTES, MOST_TRAFFIC)
        linked.Link(stage, source.bootstrap, cluster.bootstrap, *cluster.tls_flags).start()

    meter.wait("the record is copied", lambda: cluster.metric("flotilla_log_bytes", BROKER) >= RECORD_BYTES)

    report.note(f"a link that writes at {MBIT} Mbit/s", str(meter))
    sizes = cluster.broker("consume", "copied", *SIZES, *cluster.tls_flags)
    assert sizes.split() == [str(RECORD_BYTES)]


def _command(cluster: Nodes, verb: str, *flags: str) -> list[str]:
    return [binary("flotilla"), verb, "large", *flags, "--bootstrap", cluster.bootstrap, *cluster.tls_flags]
