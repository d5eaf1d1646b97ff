"""The data directories that each release has written still work: those of managers, brokers and ATMs.

`fixtures` has an archive for each release. Its processes were killed, so their journals hold records. Never change an
archive. For a new release, `E2E_WRITE_FIXTURE=0.2.0 .ci/e2e old-disks` adds one of each kind. stored_state.py describes
the kind `nodes`, stored_jobs.py the kind `jobs`, and stored_queues.py the kind `states`.
The point `old-bucket` writes and reads the kind `bucket`.
"""

import json
import os
import tarfile

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

import migration
import replicas
import rising
import stored_jobs
import stored_queues
import stored_state
from archives import FIXTURES, essential
from atm_bank import Bank
from cluster import Cluster
from stage import Stage, binary, run
from steady import Stream
from until import until

TITLE = "the disks of each release are read"
# The offsets in a fixture are older than their retention. Coordinators first look for those after ten minutes.
SECONDS = 500
# With each, its records in a partition. The second has enough bytes for two snapshots.
RECORDS = {Stream("small", 2, 1, 64): 100, Stream("large", 1, 1, 500_000, retention_bytes=1_500_000): 80}
GROUP, PASSWORD = "readers", "the password of ann"


def play(_, report):
    if os.environ.get("E2E_WRITE_FIXTURE") == "v1":
        migration.write_fixtures()
        return
    migration.check(report)
    if release := os.environ.get("E2E_WRITE_FIXTURE"):
        for name, write in (("queue", _write_queue), ("bank", _write_bank), ("nodes", stored_state.write), ("jobs", stored_jobs.write), ("states", stored_queues.write)):
            with Stage("fixture") as stage:
                write(stage)
                stage.kill_all()
                _pack(stage, FIXTURES / f"{name}-{release}.tar.xz")
    release = run([binary("broker"), "--version"], check=True).stdout.split()[1]
    for name in ("queue", "bank"):
        report.check(f"the {name} of {release} has a fixture", (FIXTURES / f"{name}-{release}.tar.xz").exists())
    for name, read in (("queue", read_queue), ("bank", _read_bank), ("nodes", stored_state.read), ("jobs", stored_jobs.read), ("states", stored_queues.read)):
        for fixture in sorted(FIXTURES.glob(f"{name}-*")):
            with Stage("fixture") as stage, tarfile.open(fixture) as archive:
                archive.extractall(stage.dir)
                report.say(fixture.name)
                try:
                    read(stage, report)
                except Exception as error:
                    error.add_note("\n".join(stage.logs()))
                    raise


def _pack(stage, path):
    # The replicas of a file follow each other, so that they compress to little more than one.
    names = sorted((file.relative_to(stage.dir) for file in stage.dir.glob("data-*/**/*")), key=lambda it: it.parts[1:])
    with tarfile.open(path, "x:xz", preset=9) as archive:
        for name in names:
            archive.add(stage.dir / name, name, recursive=False, filter=essential)


def _write_queue(stage):
    cluster = Cluster(stage).start().wait_ready()
    for stream, count in RECORDS.items():
        stream.create(cluster)
        _send(cluster, stream, range(count))
    # These notes make the log of the group long enough for a snapshot.
    cluster.create_topic("wide", 20)
    group = _group(cluster)
    for offset in range(220):
        _commit(group, [TopicPartition("wide", partition, offset, "n" * 4000) for partition in range(20)])
    _commit(group, [TopicPartition("small", 0, 70, "a note")])
    cluster.create_topic("deleted", 1)
    cluster.broker("topic", "delete", "deleted")
    create = '"$0" user create ann --bootstrap "$1" <<<"$2"'
    run(["bash", "-c", create, binary("broker"), cluster.bootstrap, PASSWORD], check=True)
    cluster.broker("acl", "allow", "ann", "write", "--topic", "small")
    cluster.broker("quota", "set", "ann", "--write", "1M")
    for node in cluster.brokers:
        until("a log starts after a snapshot", lambda: cluster.dump(node, "large", 0).startswith("starts after"), 60)
        until("the group has a snapshot", lambda: len(_with_snapshots(cluster.data(node))) > 1, 60)


def _with_snapshots(data):
    return {file.parent for file in data.glob("groups/*/*.state")}


def read_queue(stage, report, start=rising.all_nodes):
    cluster = Cluster(stage)
    for process in cluster.nodes.values():
        process.argv.append("--moved")
    start(cluster)
    cluster.wait_no_problems("with the old disks")
    for stream, count in RECORDS.items():
        report.check_none(f"{stream.topic} has its records", stream.check(cluster.bootstrap, [count] * stream.partitions))
        _send(cluster, stream, [count])
        report.check_none("it takes more", stream.check(cluster.bootstrap, [count + 1] * stream.partitions))
        replicas.wait_equal(cluster, stream.topic)
    cluster.wait_preferred_coordinators()
    asked = [TopicPartition("small", 0), TopicPartition("wide", 19)]
    found = {(each.offset, each.metadata) for each in _group(cluster).committed(asked, timeout=60)}
    report.check("the group has its offsets", found == {(70, "a note"), (219, "n" * 4000)}, str(found)[:60])
    report.check("a deleted topic stays deleted", "deleted" not in cluster.broker("topic", "list"))
    report.check("a topic has its settings", "1500000" in cluster.broker("topic", "describe", "large", "--json"))
    password = stage.dir / "password"
    password.write_text(PASSWORD)
    for what in ("user", "acl", "quota"):
        listed = json.loads(cluster.broker(what, "list", "--json", "--user", "ann", "--password-file", password))
        report.check(f"the user logs in, and `{what} list` names it", "ann" in str(listed))
    # The other replicas would hide a log that one of them cannot read.
    logs = [line for process in cluster.nodes.values() for line in process.log_since().splitlines()]
    report.check_none("no node finds damage", [line for line in logs if "damaged" in line or "replica stops" in line])


def _send(cluster, stream, offsets):
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
    for offset in offsets:
        for partition in range(stream.partitions):
            producer.produce(stream.topic, stream.value(partition, offset), partition=partition)
    producer.flush(60)


def _group(cluster):
    return Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": GROUP, "log_level": 0})


def _commit(group, offsets):
    until("the offsets are committed", lambda: group.commit(offsets=offsets, asynchronous=False), 60, ignoring=KafkaException)


def _start_bank(stage, *flags):
    bank = Bank(stage)
    for atm in bank.atms.values():
        atm.argv += flags
        atm.start()
    for number in bank.atms:
        bank.replica(number)
    return bank


def _write_bank(stage):
    bank = _start_bank(stage)
    operations = ("deposit alice 50", "deposit bob 10", "transfer alice bob 20", "withdraw bob 0.50")
    for command in (*operations, "snapshot", *operations, "snapshot", *operations):
        bank.done(1, command)


def _read_bank(stage, report):
    bank = _start_bank(stage, "--moved")
    bank.done(2, "deposit alice 1")
    found = {(bank.balance(number, "alice"), bank.balance(number, "bob")) for number in bank.atms}
    report.check("each ATM has the balances", found == {(9100, 8850)}, str(found))


@pytest.mark.timeout(SECONDS)
def test_the_data_directories_of_each_release_open(stage, report):
    play(stage, report)
