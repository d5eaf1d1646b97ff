"""`log migrate` converts the data directories of commit 29af033, and the migrated nodes form the same cluster again.

The programs of that commit wrote the two fixtures, in this way: `E2E_BIN=THEIR_DIRECTORY E2E_WRITE_FIXTURE=v1 .ci/e2e
old-disks`. They were killed, so replicas differ in length, and some logs have torn or uncommitted ends.
"""

import json
import os
import shutil
import tarfile
from collections.abc import Iterable
from pathlib import Path

from confluent_kafka import KafkaException, Producer, TopicPartition

import replicas
import rising
from atm_bank import Bank
from clients import consumer
from cluster import Cluster
from report import Report
from stage import Stage, binary, run
from steady import Stream
from until import until

FIXTURES = Path(__file__).resolve().parent / "fixtures"
SMALL, SINGLE, CONTESTED = Stream("small", 2, 1, 64), Stream("single", 1, 1, 64), Stream("contested", 1, 1, 64)
# Version 1 let clients use this name for an ordinary topic.
RESERVED = Stream("__consumer_offsets", 1, 1, 64)
RECORDS = {SMALL: 12, SINGLE: 3, CONTESTED: 4}
# Far older than the default retention.
TIMESTAMP_MS = 1_000_000_000_000


def write_fixtures() -> None:
    for name, write in (("queue", _write_queue), ("bank", _write_bank)):
        with Stage("fixture") as stage:
            write(stage)
            with tarfile.open(FIXTURES / f"v1-{name}.tar.xz", "x:xz", preset=9) as archive:
                for directory in sorted(stage.dir.glob("data-*")):
                    archive.add(directory, directory.name)


def check(report: Report) -> None:
    for name, read in (("queue", read_queue), ("bank", _read_bank)):
        with Stage("migration") as stage, tarfile.open(FIXTURES / f"v1-{name}.tar.xz") as archive:
            archive.extractall(stage.dir)
            report.say(f"v1-{name}.tar.xz")
            try:
                read(stage, report)
            except Exception as error:
                error.add_note("\n".join(stage.logs()))
                raise


def _producer(bootstrap: str) -> Producer:
    return Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})


def _send(producer: Producer, stream: Stream, offsets: Iterable[int]) -> None:
    for offset in offsets:
        for partition in range(stream.partitions):
            producer.produce(stream.topic, stream.value(partition, offset), partition=partition, timestamp=TIMESTAMP_MS)
        assert producer.flush(60) == 0


def _tear(data: Path) -> None:
    """Leaves the beginning of a frame at the end of each log, as a kill during a write does."""
    for group in (data / "groups").iterdir():
        with max(group.glob("*.seg")).open("ab") as segment:
            segment.write(b"FLf\x91\x03" + bytes(20))


def _write_queue(stage: Stage) -> None:
    cluster = Cluster(stage).start().wait_ready()
    for stream in (Stream("deleted", 2, 1, 64), RESERVED, SMALL, CONTESTED):
        cluster.create_topic(stream.topic, stream.partitions)
    cluster.create_topic(SINGLE.topic, 1, replicas=1)
    cluster.broker("topic", "delete", "deleted")
    producer = _producer(cluster.bootstrap)
    for stream, count in ((RESERVED, 2), (SMALL, 8), (SINGLE, 3), (CONTESTED, 2)):
        _send(producer, stream, range(count))

    # A leader appends a record that no follower gets. The next leader overwrites it.
    leader = cluster.wait_led(CONTESTED.topic, 1)[0]
    followers = [process for node, process in cluster.brokers.items() if node != leader]
    doomed = Producer({"bootstrap.servers": cluster.kafka(leader), "message.timeout.ms": 1000, "log_level": 0})
    doomed.list_topics(CONTESTED.topic, 60)
    for follower in followers:
        follower.pause()
    doomed.produce(CONTESTED.topic, b"never acknowledged", partition=0)
    doomed.flush(60)
    assert "offsets=2..2" in cluster.dump(leader, CONTESTED.topic, 0)
    for process in cluster.brokers.values():
        process.kill()
    for follower in followers:
        follower.start()
    _send(producer, CONTESTED, range(2, 4))
    _tear(cluster.data(leader))
    cluster.brokers[leader].start()
    cluster.wait_same_logs(CONTESTED.topic, 0)

    # A broker and a manager miss the last changes.
    followers[0].kill()
    cluster.managers[103].kill()
    _send(producer, SMALL, range(8, 12))
    until("the last topic is created", lambda: not cluster.create_topic("last", 1, replicas=2), 60, ignoring=Exception)
    stage.kill_all()
    for node in (leader, 101):
        _tear(cluster.data(node))
    print(f"broker {leader} has a truncation and several segments")


def _files(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def _migrate(report: Report, program: str, start: list[str], data: list[Path]) -> None:
    """Checks the refusals with the first directory, then migrates all of them."""
    first, before = data[0], _files(data[0])
    for what, command in (("does not start", start), ("cannot verify", [binary(program), "log", "verify", first])):
        done = run(command)
        named = done.returncode != 0 and f"log migrate {first}" in done.stderr
        report.check(f"`{program}` {what}, and names `log migrate`", named, "" if named else done.stderr)
    for other in sorted({"atm", "broker", "manager"} - {program}):
        done = run([binary(other), "log", "migrate", first])
        right = {"atm": "atm", "broker": "flotilla", "manager": "flotilla cluster"}[program]
        named = done.returncode == 2 and f"`{right} log migrate`" in done.stderr
        report.check(f"`{other} log migrate` refuses the directory of `{program}`", named, "" if named else done.stderr)
    damaged = shutil.copytree(first, first.with_name(f"damaged-{program}"))
    with min(damaged.glob("groups/*/*.seg")).open("r+b") as segment:
        os.pwrite(segment.fileno(), b"damage", 120)
    untouched = _files(damaged)
    done = run([binary(program), "log", "migrate", damaged])
    report.check("a damaged directory is refused", done.returncode == 1 and "is damaged at byte 96" in done.stderr)
    report.check("refusals change nothing", (_files(first), _files(damaged)) == (before, untouched))

    for directory in data:
        run([binary(program), "log", "migrate", directory], check=True)
        run([binary(program), "log", "verify", directory], check=True)
    migrated = _files(first)
    done = run([binary(program), "log", "migrate", first])
    report.check("a second migration changes nothing", done.returncode == 0 and _files(first) == migrated)


def read_queue(stage: Stage, report: Report, start: rising.Start = rising.all_nodes) -> None:
    cluster = Cluster(stage)
    done = run([binary("broker"), "log", "dump", cluster.data(1), "--topic", SMALL.topic, "--partition", 0])
    report.check("`log dump` names `log migrate`", done.returncode != 0 and "log migrate" in done.stderr)
    for program, nodes in (("manager", cluster.managers), ("broker", cluster.brokers)):
        _migrate(report, program, nodes[min(nodes)].argv, [cluster.data(node) for node in nodes])
    start(cluster)
    cluster.wait_no_problems("with the migrated disks")
    done = run([binary("broker"), "log", "migrate", cluster.data(1)])
    report.check("a directory in use is refused", done.returncode == 2 and "in use" in done.stderr)

    topics = {topic["topic"] for topic in json.loads(cluster.broker("topic", "list", "--json"))}
    expected = {*(stream.topic for stream in RECORDS), "last", f"{RESERVED.topic}.migrated"}
    report.check("the topics are the same", topics == expected, str(topics))
    settings = json.loads(cluster.broker("topic", "describe", SMALL.topic, "--json"))["settings"]
    report.check("they still keep their records without a time limit", settings["retention.ms"] == "-1")
    renamed = Stream(f"{RESERVED.topic}.migrated", 1, 1, 64).read(cluster.bootstrap, 0)
    report.check("a renamed topic has its records", list(renamed) == [(n, RESERVED.value(0, n)) for n in range(2)])
    producer = _producer(cluster.bootstrap)
    for stream, count in RECORDS.items():
        _send(producer, stream, [count])
        problems = stream.check(cluster.bootstrap, [count + 1] * stream.partitions)
        report.check_none(f"{stream.topic} has its records, and takes more", problems)
    for stream in (SMALL, CONTESTED):
        replicas.wait_equal(cluster, stream.topic)
    group = consumer(cluster.bootstrap)
    offsets = [TopicPartition(SMALL.topic, 0, 5)]
    until("a group commits", lambda: group.commit(offsets=offsets, asynchronous=False), 60, ignoring=KafkaException)
    group.close()
    logs = [line for process in cluster.nodes.values() for line in process.log_since().splitlines()]
    report.check_none("no node finds damage", [line for line in logs if "damaged" in line or "replica stops" in line])


def _write_bank(stage: Stage) -> None:
    bank = Bank(stage)
    for number, atm in bank.atms.items():
        # The program that writes this format takes its number as a flag.
        atm.argv.insert(1, "--id")
        bank.flags[number].insert(1, "--id")
        atm.start()
    for command in ("deposit alice 50", "deposit bob 10", "transfer alice bob 20"):
        bank.done(1, command)
    leader = next(number for number in bank.atms if bank.replica(number)["serving"])
    behind, follower = (number for number in bank.atms if number != leader)
    bank.atms[behind].kill()
    bank.done(leader, "withdraw bob 0.50")
    last = bank.replica(leader)["last"]
    bank.atms[follower].pause()
    bank.exec(leader, "deposit uncommitted 1")
    assert bank.replica(leader)["last"] == last + 1
    stage.kill_all()
    _tear(stage.dir / f"data-{follower}")


def _read_bank(stage: Stage, report: Report) -> None:
    bank = Bank(stage)
    _migrate(report, "atm", bank.atms[1].argv, [stage.dir / f"data-{number}" for number in bank.atms])
    for atm in bank.atms.values():
        atm.start()
    for number in bank.atms:
        bank.read(number, "accounts")
    bank.done(2, "deposit alice 1")
    found = {(bank.balance(number, "alice"), bank.balance(number, "bob")) for number in bank.atms}
    report.check("each ATM has the balances", found == {(3100, 2950)}, str(found))
