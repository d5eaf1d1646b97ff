"""Many transfers share a slow link to the bucket, and none is cancelled while it makes progress."""

import ssl
from collections.abc import Iterator
from contextlib import closing

import pytest
from confluent_kafka import OFFSET_BEGINNING, TopicPartition

import linked
import stores
from clients import consumer
from recovery.bucket import WITHIN, Bucket, now_ms
from recovery.site import Site
from report import Report
from shaped.client import Client
from shaped.network import Network
from shaped.nodes import certify
from stage import Stage, binary
from system.backup.case import KEPT, TIERED
from system.backup.s3_mock import NAME, REGION, MockS3
from until import until

from .meter import Meter

pytestmark = [pytest.mark.long, pytest.mark.needs("root", "ip", "tc"), pytest.mark.timeout(600)]

MBIT = 5
MOST_TRAFFIC = 1.1
PARTITIONS = 16
# All records together need more than a minute on the link.
RECORDS = 25 * PARTITIONS
RECORD_BYTES = 100_000
# The machines.
NODE = 1
STORE = 2


@pytest.fixture
def bucket(stage: Stage, network: Network, tls: bool) -> Iterator[Bucket]:
    """A mock of S3 on one machine. The test, its nodes and its clients run on another machine."""
    stores.forget_variables()
    env = {"AWS_ACCESS_KEY_ID": stores.KEY, "AWS_SECRET_ACCESS_KEY": stores.SECRET}
    machine = network.machines[STORE]

    context = None
    if tls:
        certs = certify(stage, {STORE: machine})
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certs / f"node-{STORE}.pem", certs / f"node-{STORE}.key")
        env["AWS_CA_BUNDLE"] = str(certs / "ca.pem")

    with network.on(STORE):
        mock = MockS3(stage.port(), tls=context, host=machine.address)

    with network.on(NODE):
        yield Bucket(f"{'https' if tls else 'http'}://{machine.address}:{mock.server_port}/{NAME}?region={REGION}", env)
    mock.shutdown()


def test_backup(stage: Stage, network: Network, bucket: Bucket, report: Report) -> None:
    site = _site_with_records(stage, bucket)
    written_ms = now_ms()

    meter = _slow_down(network, STORE)
    site.start()
    meter.wait("the recovery point passes", lambda: site.recovery_point_ms() >= written_ms)

    report.note(f"a backup at {MBIT} Mbit/s", str(meter))


def test_restore(stage: Stage, network: Network, bucket: Bucket, report: Report) -> None:
    site = _site_with_records(stage, bucket).start()
    written = linked.read(site.bootstrap, "orders")
    site.wait_backed_up()
    site.stop()
    target = Site(stage, "target").start()

    meter = _slow_down(network, NODE)
    command = [binary("flotilla"), "restore", "--bucket", bucket.url, "--bootstrap", target.bootstrap]
    meter.wait_success(stage.process("restore", command, env=bucket.env).start())

    report.note(f"a restore at {MBIT} Mbit/s", str(meter))
    is_equal = linked.read(target.bootstrap, "orders") == written
    assert is_equal, "the restored records differ"


def test_tiered_read(stage: Stage, network: Network, bucket: Bucket, report: Report) -> None:
    site = _site_with_records(stage, bucket).start()
    site.insist("topic", "alter", "orders", *(f"--config={config}" for config in TIERED))
    until("the disk drops the records", lambda: site.metric("flotilla_log_bytes") == 0, WITHIN, every=0.3)
    site.wait_backed_up()

    meter = _slow_down(network, NODE)
    unread = {(number % PARTITIONS, number // PARTITIONS) for number in range(RECORDS)}
    with closing(consumer(site.bootstrap, {"enable.partition.eof": False})) as reader:
        reader.assign([TopicPartition("orders", number, OFFSET_BEGINNING) for number in range(PARTITIONS)])

        def is_read() -> bool:
            for record in reader.consume(RECORDS, 0):
                assert not record.error()
                unread.remove((record.partition(), record.offset()))
            return not unread

        meter.wait("all records are read", is_read)

    report.note(f"a tiered read at {MBIT} Mbit/s", str(meter))


def _site_with_records(stage: Stage, bucket: Bucket) -> Site:
    """A stopped node, which uploads all its records at once after its next start."""
    site = Site(stage, "site", interval="5s").start()
    site.create("orders", KEPT, partitions=PARTITIONS)
    Client(site.bootstrap).send("orders", RECORD_BYTES, RECORDS, PARTITIONS)
    site.stop()

    site.bucket = bucket
    return site


def _slow_down(network: Network, receiver: int) -> Meter:
    network.limit(MBIT)
    return Meter(network, [receiver], RECORDS * RECORD_BYTES, MOST_TRAFFIC)
