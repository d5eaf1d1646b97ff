"""A bank books transfers exactly once, while brokers and its own instances fail in a random order.

support/bank/README.md describes the three programs.
Kafka Streams runs for `E2E_FAULTS_SECONDS`, and each read-process-write
loop for a quarter of that. At the end a program dies within a transaction, which only its timeout can end.
`E2E_SEED=N` repeats the choices of a run.
"""

import os
import random
import re
import shutil
import signal
import sys
import time
from collections import Counter
from contextlib import closing, nullcontext

import pytest
from confluent_kafka import KafkaException, TopicPartition

import committed
import island
from clients import PythonProducer, consumer
from cluster import Cluster
from committed import WITHIN, Follower, Records
from compacted import difference
from group_faults import FREEZE, take_turns
from jars import classpath, compiled, short_lived
from report import Report
from stage import Stage, run
from system.fault_steps import Steps, counted, restart
from until import TimedOut, until

from .ledger import SOURCES, misbooked, miscounted, random_transfers

LASTS = float(os.environ.get("E2E_FAULTS_SECONDS", "60"))
PARTITIONS = 4
INSTANCES = 2
TRANSFERS_PER_SECOND = 100
ISLANDER = 1
# The weight of each fault of the brokers.
FAULTS = {"killed": 4, "paused": 3, "cut off": 3, "restarted": 1, "killed all at once": 1}


@pytest.mark.long
@pytest.mark.timeout(1200 + 2 * LASTS)
def test_a_bank_books_each_transfer_once_through_faults(stage, report):
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    programs = _programs(stage, report)
    if why := island.lacking():
        report.skip(f"cutting a broker off, because {why}")
    with nullcontext() if why else island.Island(ISLANDER) as cut:
        cluster = Cluster(stage, island=cut).start().wait_ready()
        for name, program in programs.items():
            bank = Bank(stage, cluster, name, program, random.Random(f"{seed}/{name}"))
            bank.play(report, cut, LASTS if name == "streams" else LASTS / 4)


def _programs(stage: Stage, report: Report) -> dict[str, list[object]]:
    programs: dict[str, list[object]] = {}
    if libraries := classpath("clients/java"):
        programs["streams"] = short_lived(compiled(libraries, SOURCES / "Bank.java", stage.dir / "classes"), "Bank")
    else:
        report.skip("Kafka Streams, because java or mvn is missing")
    programs["librdkafka"] = [sys.executable, SOURCES / "loop.py"]
    if shutil.which("go"):
        build = ["go", "build", "-C", SOURCES / "franz-go", "-buildvcs=false", "-o", stage.dir / "franz-go"]
        run(build, within=400, env={"CGO_ENABLED": "0"}, check=True)
        programs["franz-go"] = [stage.dir / "franz-go"]
    else:
        report.skip("franz-go, because go is missing")
    return programs


class Bank:
    """The instances of one program, with their topics."""

    def __init__(self, stage: Stage, cluster: Cluster, name: str, program: list[object], luck: random.Random) -> None:
        self.cluster, self.name, self.luck = cluster, name, luck
        self.input, self.ledger, self.hold = f"{name}-transfers", f"{name}-ledger", stage.dir / "hold"
        for topic in (self.input, self.ledger):
            cluster.create_topic(topic, PARTITIONS)
        self.instances = [
            stage.process(f"{name}-{number}", [*program, cluster.bootstrap, name, number, stage.dir])
            for number in range(INSTANCES)
        ]
        self.follower = Follower(cluster.bootstrap, self.ledger)
        self.happened: Counter[str] = Counter()

    def play(self, report: Report, cut: island.Island | None, seconds: float) -> None:
        bootstrap = self.cluster.bootstrap
        orders, brokers, instances = (random.Random(self.luck.random()) for _ in range(3))
        spread = {"sticky.partitioning.linger.ms": 0}
        customers = PythonProducer(bootstrap, self.input, random_transfers(orders), TRANSFERS_PER_SECOND, spread)
        with self.follower:
            customers.start()
            take_turns(self._progress())
            end = time.monotonic() + seconds
            take_turns(self._break_brokers(brokers, cut, end), self._break_instances(instances, end))
            report.note(f"{self.name}, faults", counted(self.happened))
            self.cluster.wait_no_problems("after the faults", WITHIN)
            self._abandon_transaction(report)
            customers.stop()
            customers.finish(WITHIN)
            report.require(f"{self.name}: each transfer is accepted", not customers.failed, str(customers.failed[:3]))
            transfers = [ack.line for ack in customers.acknowledged]
            self._finish(len(transfers))
            ledger = committed.read(bootstrap, self.ledger)
            total = len(committed.values(ledger))
            until("the follower has read the ledger", lambda: self.follower.count() >= total, WITHIN)
        fatal = [it for process in self.instances for it in re.findall(r"(?m)^fatal: (.{1,90})", process.log_since())]
        report.note(f"{self.name}, fatal errors", counted(Counter(fatal)) or "none")
        self._check(report, transfers, ledger)

    def _revive(self) -> None:
        for process in self.instances:
            if not process.alive:
                process.start()

    def _progress(self) -> Steps:
        """Lasts until the ledger has got the entries of another second."""
        wanted, deadline = self.follower.count() + 2 * TRANSFERS_PER_SECOND, time.monotonic() + WITHIN
        while self.follower.count() < wanted:
            if time.monotonic() > deadline:
                raise TimedOut(f"not within {WITHIN} s: {self.name} books more transfers")
            self._revive()
            yield 0.1

    def _break_brokers(self, luck: random.Random, cut: island.Island | None, end: float) -> Steps:
        faults = {fault: weight for fault, weight in FAULTS.items() if cut or fault != "cut off"}
        brokers = list(self.cluster.brokers.values())
        while time.monotonic() < end:
            for fault in _shuffled(luck, faults):
                yield luck.uniform(0, 4)
                if time.monotonic() >= end:
                    return
                assert all(broker.alive for broker in brokers), "a broker has ended by itself"
                self.happened[f"brokers {fault}"] += 1
                broker = luck.choice(brokers)
                if fault == "paused":
                    broker.pause()
                    yield luck.uniform(0, 8)
                    broker.resume()
                elif fault == "cut off":
                    cut.unplug()
                    yield luck.uniform(0, 8)
                    cut.plug()
                else:
                    victims = brokers if fault == "killed all at once" else [broker]
                    yield from restart(victims, signal.SIGTERM if fault == "restarted" else signal.SIGKILL, luck)

    def _break_instances(self, luck: random.Random, end: float) -> Steps:
        while time.monotonic() < end:
            yield luck.uniform(0, 10)
            self._revive()
            process = luck.choice(self.instances)
            if luck.random() < 0.7:
                self.happened["instances killed"] += 1
                yield from restart([process], signal.SIGKILL, luck)
            else:
                # It wakes up as a zombie: its partitions have a new owner, and its transaction may have timed out.
                self.happened["instances frozen"] += 1
                process.signal(signal.SIGSTOP)
                yield luck.uniform(FREEZE[0], 2 * FREEZE[1])
                process.resume()
            yield from self._progress()

    def _abandon_transaction(self, report: Report) -> None:
        """Kills all instances within a transaction, and then all brokers. No instance returns to end it."""
        take_turns(self._progress())
        positions = {process: process.log_size() for process in self.instances}
        self.hold.touch()

        def is_held() -> bool:
            self._revive()
            return any("holding" in process.log_since(position) for process, position in positions.items())

        until(f"{self.name} stops within a transaction", is_held, WITHIN)
        behind = committed.wait_open(self.cluster.bootstrap, self.ledger)
        for process in self.instances:
            process.kill()
        self.hold.unlink()
        take_turns(restart(list(self.cluster.brokers.values()), signal.SIGKILL, self.luck))
        committed.wait_stable(self.cluster.bootstrap)
        report.note(f"{self.name}: an abandoned transaction ends by its timeout", f"it held back {behind}")

    def _finish(self, transfers: int) -> None:
        """Runs the instances until they have committed all input, and waits until their transactions have ended."""

        def is_done() -> bool:
            self._revive()
            # Streams has a second stage, which reads an internal topic.
            if (left := self._unprocessed()) or self.follower.count() < 2 * transfers:
                raise ValueError(f"{left} transfers are left, and {self.follower.count()} of {2 * transfers} entries")
            return True

        try:
            until(f"{self.name} has booked all", is_done, WITHIN, every=0.5, ignoring=(KafkaException, ValueError))
        except TimedOut as error:
            print(error, flush=True)  # The checks say what is missing.
        for process in self.instances:
            process.kill()
        committed.wait_stable(self.cluster.bootstrap)

    def _unprocessed(self) -> int:
        """The transfers after the group's offsets. librdkafka asks for stable ones, so a pending one is an error."""
        with closing(consumer(self.cluster.bootstrap, {"group.id": self.name})) as group:
            offsets = group.committed([TopicPartition(self.input, number) for number in range(PARTITIONS)], 10)
            return sum(group.get_watermark_offsets(it, 10)[1] - max(it.offset, 0) for it in offsets)

    def _check(self, report: Report, transfers: list[str], ledger: Records) -> None:
        name, bootstrap = self.name, self.cluster.bootstrap
        entries = [(account, *value.split()) for records in ledger.values() for _, account, value in records]
        report.check_none(f"{name}: each of {len(transfers)} transfers is booked once", misbooked(transfers, entries))
        left = until("the group has stable offsets", lambda: [self._unprocessed()], WITHIN, ignoring=KafkaException)
        report.check(f"{name}: the group's offsets are at the end", left == [0], f"{left[0]} transfers are left")
        report.check_none(
            f"{name}: a consumer that has followed the ledger has read the same",
            [it for number, records in ledger.items() for it in difference(self.follower.records[number], records)],
        )
        aborted = committed.count_aborted(bootstrap, self.ledger)
        report.check(f"{name}: `read_uncommitted` also shows aborted entries", aborted > 0, str(aborted))
        if name == "streams":
            report.check_none(f"{name}: each balance follows from the one before", miscounted(entries))
            changelog = committed.read(bootstrap, f"{name}-balances-changelog")
            kept = {account: int(value.split()[2]) for records in changelog.values() for _, account, value in records}
            booked = {account: int(balance) for account, _, _, balance in entries}
            report.check_none(
                f"{name}: the changelog has the last balances", difference(sorted(kept.items()), sorted(booked.items()))
            )
            report.note(f"{name}, changelog", f"{len(committed.values(changelog))} of {len(entries)} records are left")
            total = sum(kept.values())
        else:
            total = sum(int(change) for _, _, change in entries)
        report.check(f"{name}: the sum of all accounts is conserved", total == 0, f"it has changed by {total}")


def _shuffled(luck: random.Random, weights: dict[str, int]) -> list[str]:
    """Each kind once, and then the rest of its weight."""
    rest = list(Counter({kind: weight - 1 for kind, weight in weights.items()}).elements())
    return luck.sample(list(weights), len(weights)) + luck.sample(rest, len(rest))
