"""Topics whose old records are only in the bucket, while that works, hangs and loses objects."""

import json
import shutil
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient

import compacted
import linked
import stores
from browser import Browser
from clients import consumer
from cluster import NOT_YET, Cluster
from compacted import Record
from linked import create, flotilla
from report import Report
from stage import Stage, binary, run
from stores import WITHIN, Rclone
from system.harness.node import Node, after_shell
from system.storage import range_readers
from system.storage.range_readers import Range
from until import until

TIERED = ("remote.storage.enable=true", "local.retention.bytes=0")


@pytest.mark.long
@pytest.mark.needs("micromamba")
@pytest.mark.timeout(900)
def test_old_records_are_read_from_the_bucket(stage, report):
    stores.install()
    bucket = Rclone(stage)
    cluster = bucket.give_to(Cluster(stage, over_http=True))
    for manager in cluster.managers.values():
        manager.argv.append("--console-data")
    here = cluster.start().wait_ready().bootstrap
    stores.wait_bucket(cluster)
    for topic in ("history", "ledger", "large", "cold"):
        create(here, topic, 1, *TIERED)
    records: list[Record] = []
    # The zstd of our script for KafkaJS cannot read that of librdkafka.
    for minutes, codec in enumerate(linked.CODECS[:-1]):
        records += compacted.write(here, "history", compacted.updates(500, 50, codec, 10 - minutes), codec)
    linked.transact(here, "ledger", "cacca")
    ledger = linked.read(here, "ledger")
    stores.fill(here, "large", 200)
    flotilla(here, "produce", "cold", "frozen")
    until("the disks drop all", lambda: sum(stores.metric(cluster, "flotilla_log_bytes")) == 0, WITHIN, every=0.5)
    until("and free the space", lambda: _megabytes(cluster.data(1)) < 20, WITHIN, every=1, ignoring=OSError)
    flotilla(here, "topic", "alter", "history", "--config", "local.retention.bytes=-1")
    records += compacted.write(here, "history", compacted.updates(400, 50, "local"))

    _reads(cluster, records, report)
    report.check("transactions read as before", linked.read(here, "ledger") == ledger)
    _new_replica(cluster, records, report)
    _outage(cluster, bucket, report)
    _ends(cluster, bucket, report)
    for node in cluster.nodes.values():
        node.kill()
    _full_disk(stage, bucket, report)


def _megabytes(folder: Path) -> float:
    """Without the files that every broker has."""
    files = (file for file in folder.rglob("*") if not {"ballast", "journal"} & set(file.parts))
    return sum(file.stat().st_size for file in files) / 1e6


def _reads(cluster: Cluster, records: list[Record], report: Report) -> None:
    here, ranges = cluster.bootstrap, [Range("history", start, records[start:]) for start in (0, 777, 1_999)]
    for name, reader in range_readers.installed(report).items():
        range_readers.check(report, name, partial(reader, cluster, ranges), ranges)
    with closing(consumer(here)) as reader:
        for time in (0, records[900].timestamp, records[2_100].timestamp):
            [found] = reader.offsets_for_times([TopicPartition("history", 0, time)], WITHIN)
            first = next(record.offset for record in records if record.timestamp >= time)
            report.check(f"a search by time finds offset {first}", found.offset == first, str(found.offset))
    asked = [{"PartitionIndex": 0, "CurrentLeaderEpoch": -1, "Timestamp": it} for it in (-2, -4)]
    topics = [{"Name": "history", "Partitions": asked}]
    answer = compacted.call(cluster, cluster.leaders("history")[0], "ListOffsets", 8, ReplicaId=-1, Topics=topics)
    local = [it["Offset"] for it in answer["Topics"][0]["Partitions"]]
    report.check("ListOffsets has the log start and the local start", local == [0, 2_000], str(local))
    linked.start_share_group(here, "crew", "history", 0)
    jobs = flotilla(here, "consume", "history", "--share", "crew", "--count", len(records), "--json").splitlines()
    report.check(
        "a share group gets each record", sorted(json.loads(it)["offset"] for it in jobs) == list(range(len(records)))
    )
    browser = Browser(cluster.stage)
    browser.open(f"http://{cluster.http(101)}/#/topics/ledger")
    until("the console shows one", lambda: "c3" in browser.run("return document.body.innerText"), WITHIN, every=0.2)
    refused = run([binary("flotilla"), "topic", "alter", "cold", "--config", "cleanup.policy=compact", "-b", here])
    report.check(
        "a tiered topic cannot be compacted", "because the topic is compacted" in refused.stderr, refused.stderr
    )


def _new_replica(cluster: Cluster, records: list[Record], report: Report) -> None:
    leader = cluster.leaders("history")[0]
    wiped = leader % 3 + 1
    cluster.brokers[wiped].kill()
    shutil.rmtree(cluster.data(wiped))
    cluster.brokers[wiped].start()
    until("the disk is replaced", lambda: cluster.manager("replace", wiped).returncode == 0, WITHIN, every=0.5)
    cluster.wait_ready().wait_no_problems("with the new disk")
    report.check("a new replica copies only the local part", _megabytes(cluster.data(wiped)) < 20)
    cluster.brokers[leader].kill()
    report.check("another leader reads the same", compacted.read(cluster.kafka(wiped), "history") == records)
    cluster.brokers[leader].start()
    cluster.wait_no_problems("after the restart")


def _outage(cluster: Cluster, bucket: Rclone, report: Report) -> None:
    """The store is stopped all the while, so whatever ends here has not waited for it."""
    here, leader = cluster.bootstrap, cluster.leaders("cold")[0]
    create(here, "warm", 3)
    warm = next(number for number, broker in cluster.wait_led("warm", 3).items() if broker == leader)
    bucket.process.pause()
    with closing(consumer(here, {"enable.partition.eof": False})) as reader:
        reader.assign([TopicPartition("cold", 0, 0), TopicPartition("warm", warm, 0)])
        values: list[bytes] = []

        def has(count: int) -> bool:
            values.extend(it.value() for it in reader.consume(10, 0.05) if not it.error())
            return len(values) >= count

        for number in range(20):
            flotilla(here, "produce", "warm", "--partition", warm, number)
            until("a fetch returns its local partition", partial(has, number + 1), 8, every=0)
        report.check("the bounds need no bucket", reader.get_watermark_offsets(TopicPartition("cold", 0), 8) == (0, 1))
        problem = stores.wait_problem(cluster, "cannot use the bucket")
        report.check("the status names the store", "did not respond within" in problem)
        bucket.process.resume()
        until("the same consumer gets the old record when it is back", partial(has, 21), WITHIN, every=0)
    report.check("it has skipped nothing", values == [*(b"%d" % it for it in range(20)), b"frozen"], str(values))
    stores.wait_backed_up(cluster, 0)


def _ends(cluster: Cluster, bucket: Rclone, report: Report) -> None:
    here = cluster.bootstrap
    largest = max(bucket.files.glob("*/partitions/*/*"), key=lambda file: file.stat().st_size)
    bucket.replace(largest, None)
    first, end = map(int, largest.name.split("-")[2:])
    linked.start_share_group(here, "late", "large", first)
    reading = cluster.stage.process(
        "late", [binary("flotilla"), "consume", "large", "--share", "late", "-b", here]
    ).start()
    stores.wait_problem(cluster, f"{largest.name}: the object does not exist")
    report.check("a lost object is an error, and no gap", "xxx" not in reading.log_since())
    reading.kill()
    report.check(
        "the status says what to do", f"before offset {end}" in stores.wait_problem(cluster, "cannot find the object")
    )
    admin = AdminClient({"bootstrap.servers": here, "log_level": 0})
    next(iter(admin.delete_records([TopicPartition("large", 0, end)]).values())).result(WITHIN)
    stores.wait_backed_up(cluster, 0)
    flotilla(here, "topic", "alter", "large", "--config", "retention.ms=1")
    until("retention empties the bucket", lambda: not list(largest.parent.glob("*")), WITHIN, every=1)
    flotilla(
        here,
        "topic",
        "alter",
        "history",
        "--config=remote.storage.enable=false",
        "--config=remote.log.delete.on.disable=true",
    )
    until(
        "delete.on.disable keeps the local part",
        lambda: len(compacted.read(here, "history")) == 400,
        WITHIN,
        every=1,
        # The deletion can overtake a read, whose offset is then out of range.
        ignoring=(*NOT_YET, KafkaException),
    )


def _full_disk(stage: Stage, bucket: Rclone, report: Report) -> None:
    if run(["unshare", "-rm", "true"]).returncode != 0:
        report.skip("a full disk, because there are no user namespaces")
        return

    data = stage.dir / "data"
    data.mkdir()
    wrapper = ["unshare", "-rm", *after_shell(f"mount -t tmpfs -o size=400m tmpfs {data}")]
    node = Node(stage, *bucket.flags, "--backup-interval", "1s", data=data, env=bucket.env, wrapper=wrapper).start()

    create(node.bootstrap, "flood", 1, *TIERED, "segment.bytes=8000000")
    bucket.process.pause()
    fill = f'yes {"x" * 1000} | head -n 500000 | "$0" produce flood --bootstrap {node.bootstrap}'
    producer = stage.process("flood", ["sh", "-c", fill, binary("flotilla")]).start()
    node.wait_problem("disk", within=WITHIN)
    bucket.process.resume()
    until("the producer ends", lambda: not producer.alive, 2 * WITHIN, every=0.5)
    report.check(
        "a full disk recovers with the store",
        "sent 500000 records" in producer.log_since(),
        producer.log_since()[-300:],
    )
