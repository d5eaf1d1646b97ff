"""A bank, a table and a job queue run while brokers and the store fail. Then all disks are deleted.

The faults last for `E2E_FAULTS_SECONDS`. `E2E_SEED=N` repeats the choices of a run.
"""

import itertools
import json
import os
import random
import signal
import time
from collections.abc import Iterator

import pytest
from confluent_kafka import KafkaError, Message, Producer

import committed
import linked
import stores
from clients import PythonProducer
from cluster import Cluster
from group_faults import take_turns
from jars import classpath, compiled, short_lived
from linked import create
from stage import Process, Stage, binary
from stores import WITHIN, Rclone
from system.fault_steps import restart
from system.transactions.ledger import SOURCES, misbooked, random_transfers
from until import until

from .case import CLEANED

LASTS = float(os.environ.get("E2E_FAULTS_SECONDS", "40"))
KEYS = 200


class Table:
    """Updates and deletes keys, and notes each acknowledgement with its time."""

    def __init__(self, bootstrap: str, luck: random.Random) -> None:
        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})
        self.luck = luck
        self.acknowledged: dict[tuple[int, int], tuple[float, bytes, bytes | None]] = {}

    def write(self, until_time: float) -> Iterator[float]:
        while time.monotonic() < until_time:
            for _ in range(40):
                value = None if self.luck.random() < 0.2 else self.luck.randbytes(500).hex()
                self.producer.produce("table", value, f"key-{self.luck.randrange(KEYS)}", on_delivery=self._note)
            self.producer.poll(0)
            yield 0.1

    def _note(self, error: KafkaError | None, it: Message) -> None:
        if error is None:
            self.acknowledged[it.partition(), it.offset()] = (time.time(), it.key(), it.value())

    def flaws(self, bootstrap: str, point: float) -> list[str]:
        """Each key must be as after the last restored offset of its partition."""
        read = linked.read(bootstrap, "table")
        ends = {it[0]: it[2][1] for it in read if len(it) == 3}
        found = {it[3]: it[4] for it in read if len(it) > 3}
        all_acknowledged = sorted(self.acknowledged.items())
        expected = {key: value for (number, offset), (_, key, value) in all_acknowledged if offset < ends[number]}
        lost = [f"{at} is lost" for at, (when, _, _) in all_acknowledged if when < point and at[1] >= ends[at[0]]]
        return lost + [
            f"{key!r} differs" for key in expected.keys() | found.keys() if found.get(key) != expected.get(key)
        ]


@pytest.mark.long
@pytest.mark.needs("java", "mvn", "micromamba")
@pytest.mark.timeout(900 + LASTS)
def test_a_restore_after_faults_reaches_the_recovery_point(stage, report):
    stores.install()
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    luck, bucket = random.Random(seed), Rclone(stage)
    with Stage("lost") as own:
        old = bucket.give_to(Cluster(own), "2s").start().wait_ready()
        table, customers, jobs, done = _run(old, bucket, luck)
    new = Cluster(stage).start().wait_ready()
    here = new.bootstrap
    restored = bucket.restore("--json", "--bootstrap", here)
    report.require("the restore succeeds", restored.returncode == 0, restored.stderr)
    point = json.loads(restored.stdout)["recovery-point-ms"] / 1000
    before = point - (time.time() - time.monotonic())

    report.check_none(f"the table is right, after {len(table.acknowledged)} writes", table.flaws(here, point))
    kept = {}
    for topic, producer in (("bank-transfers", customers), ("jobs", jobs)):
        kept[topic] = committed.values(committed.read(here, topic))
        acknowledged = {ack.line for ack in producer.acknowledged if ack.at < before}
        report.require(f"the recovery point comes after many records of {topic}", len(acknowledged) > LASTS * 30)
        report.check_none(f"each of those {len(acknowledged)} is restored", sorted(acknowledged - set(kept[topic])))

    worker = _worker(stage, here).start()
    left = set(kept["jobs"]) - done
    until("the workers skip no job", lambda: left <= set(worker.log_since().splitlines()), WITHIN, every=1)
    report.check("and repeat few", len(worker.log_since().splitlines()) < len(kept["jobs"]))
    bank = _bank(stage, here).start()

    def flaws() -> list[str]:
        ledger = committed.read(here, "bank-ledger")
        entries = [(account, *value.split()) for records in ledger.values() for _, account, value in records]
        return misbooked(kept["bank-transfers"], entries)

    until("the bank skips no transfer", lambda: ": 0 times" not in str(flaws()), 2 * WITHIN, every=2)
    report.check_none("and books none twice", flaws())
    report.check("the bank goes on", bank.alive)


def _bank(stage: Stage, bootstrap: str) -> Process:
    program = short_lived(compiled(classpath("clients/java"), SOURCES / "Bank.java", stage.dir / "classes"), "Bank")
    bank: Process = stage.process("bank", [*program, bootstrap, "bank", 0, stage.dir])
    return bank


def _worker(stage: Stage, bootstrap: str) -> Process:
    worker: Process = stage.process(
        "worker", [binary("flotilla"), "consume", "jobs", "--share", "crew", "-b", bootstrap]
    )
    return worker


def _run(
    cluster: Cluster, bucket: Rclone, luck: random.Random
) -> tuple[Table, PythonProducer, PythonProducer, set[str]]:
    """Kills the brokers in the middle of their work. Also returns the jobs that were done."""
    here = cluster.bootstrap
    stores.wait_bucket(cluster)
    for topic in ("bank-transfers", "bank-ledger"):
        create(here, topic, 4)
    create(here, "table", 2, *CLEANED)
    create(here, "jobs", 2, "remote.storage.enable=true", "local.retention.bytes=10000")
    linked.start_share_group(here, "crew", "jobs", 0)
    programs = [_bank(cluster.stage, here).start(), _worker(cluster.stage, here).start()]
    customers = PythonProducer(here, "bank-transfers", random_transfers(random.Random(luck.random())), 100)
    jobs = PythonProducer(here, "jobs", (f"job {number}" for number in itertools.count()), 100)
    table, end = Table(here, random.Random(luck.random())), time.monotonic() + LASTS
    customers.start()
    jobs.start()

    def break_brokers() -> Iterator[float]:
        while time.monotonic() < end:
            yield luck.uniform(5, 20)
            yield from restart(
                [cluster.brokers[luck.randint(1, 3)]], luck.choice((signal.SIGKILL, signal.SIGTERM)), luck
            )
            for program in programs:
                if not program.alive:
                    program.start()

    def break_store() -> Iterator[float]:
        while time.monotonic() < end:
            yield luck.uniform(5, 30)
            if luck.random() < 0.5:
                yield from restart([bucket.process], signal.SIGKILL, luck)
            else:
                bucket.process.pause()
                yield luck.uniform(1, 15)
                bucket.process.resume()

    take_turns(break_brokers(), break_store(), table.write(end + 35))
    for process in (*cluster.brokers.values(), *programs):
        process.kill()
    for producer in (customers, jobs):
        producer.stop()
    table.producer.poll(0)
    return table, customers, jobs, set(programs[1].log_since().splitlines())
