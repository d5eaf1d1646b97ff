"""Two banks work while brokers and the link are killed at random. Then their cluster is lost.

One bank is Kafka Streams with exactly-once, of support/bank, and the other is that of bank.py. Both resume in a
restored cluster and in the promoted standby, and must book each transfer of their input once.

New disasters begin for `E2E_FAULTS_SECONDS`. `E2E_SEED=N` repeats the choice of the faults.
"""

import os
import random
import signal
import time
from collections import Counter
from contextlib import closing

import pytest

import committed
from clients import PythonProducer
from group_faults import take_turns
from jars import classpath, compiled, short_lived
from raw_client import batch
from recovery.bucket import WITHIN
from recovery.site import Site
from report import Report
from stage import Stage
from system.backup.case import KEPT, Case
from system.fault_steps import Steps, counted, restart
from system.transactions.ledger import SOURCES, misbooked, miscounted, random_transfers
from until import until

from .bank import Bank, create_topics
from .checks import Standby, check_promotion, check_restore, check_resumes

LASTS = float(os.environ.get("E2E_FAULTS_SECONDS", "1"))
# The seconds of faults before a disaster. Streams deletes the consumed records of its internal topic every 30 s.
FAULTS_SECONDS = (30, 60)
NAME = "streams"
INPUT = "streams-transfers"
LEDGER = "streams-ledger"
CHANGELOG = "streams-balances-changelog"
PARTITIONS = 2
TRANSFERS_PER_SECOND = 20
LAST_TRANSFERS = 20


@pytest.mark.long
@pytest.mark.needs("java", "mvn")
@pytest.mark.timeout(1200 + LASTS)
def test_banks_resume_exactly_after_a_disaster(stage, report):
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    luck = random.Random(seed)
    libraries = compiled(classpath("clients/java"), SOURCES / "Bank.java", stage.dir / "classes")

    end = time.monotonic() + LASTS
    while time.monotonic() < end and not report.failed:
        with Stage("disaster") as own:
            _play(Case(own, report, "site"), report, libraries, random.Random(luck.random()))


class Streams:
    """The program, with a new state directory for each site."""

    def __init__(self, site: Site, libraries: str) -> None:
        command = short_lived(libraries, "Bank", site.bootstrap, NAME, 0, site.dir)
        self.process = site.stage.process(f"streams-at-{site.dir.name}", command)
        self._site = site

    def revive(self) -> None:
        if not self.process.alive:
            self.process.start()

    def entries(self) -> list[tuple[str, ...]]:
        ledger = committed.read(self._site.bootstrap, LEDGER)
        return [(account, *value.split()) for records in ledger.values() for _, account, value in records]

    def wait_booked(self, what: str, numbers: set[str]) -> None:
        """Waits until the ledger has two entries for each of these transfers."""

        def is_booked() -> bool:
            self.revive()
            counts = Counter(number for _, number, *_ in self.entries())
            return all(counts[number] >= 2 for number in numbers)

        until(what, is_booked, WITHIN, every=1)


def _play(case: Case, report: Report, libraries: str, luck: random.Random) -> None:
    source = case.start(size=3, interval="3s", configs={"bucket.undo.window.ms": 3_600_000})
    create_topics(source)
    for topic in (INPUT, LEDGER):
        source.create(topic, KEPT, partitions=PARTITIONS)
    standby = Standby(case, source, size=3)

    streams = Streams(source, libraries)
    transfers = random_transfers(random.Random(luck.random()))
    source.produce(INPUT, next(transfers))
    streams.wait_booked("Streams books the first transfer", {"0"})

    # The loads begin only now, so that Streams starts quickly and without a backlog.
    customers = PythonProducer(source.bootstrap, INPUT, transfers, TRANSFERS_PER_SECOND)
    customers.start()
    with Bank(source) as bank:
        bank.work()
        source.wait_backed_up()
        standby.wait_shown(bank)
        bank.add_receipts()

        take_turns(_kill_at_random(report, source, standby, streams, luck))
        bank.lose_site()
    streams.process.kill()
    customers.stop()
    customers.producer.purge()

    report.say("----  the promotion")
    standby.site.start()
    check_promotion(case, standby)
    _check_resumes(case, report, standby.site, libraries)
    standby.process.kill()
    standby.site.kill()

    report.say("----  the restore")
    restored = case.site(None, size=3).start()
    check_restore(case, bank, restored)
    _check_resumes(case, report, restored, libraries)


def _kill_at_random(report: Report, source: Site, standby: Standby, streams: Streams, luck: random.Random) -> Steps:
    victims = {
        "brokers of the source": list(source.nodes.values()),
        "brokers of the standby": list(standby.site.nodes.values()),
        "links": [standby.process],
    }
    killed: Counter[str] = Counter()

    end = time.monotonic() + luck.uniform(*FAULTS_SECONDS)
    while time.monotonic() < end:
        (kind,) = luck.choices(list(victims), weights=(4, 1, 1))
        killed[kind] += 1
        yield from restart([luck.choice(victims[kind])], signal.SIGKILL, luck)
        yield luck.uniform(0, 6)
        streams.revive()
    report.note("killed", counted(killed))


def _check_resumes(case: Case, report: Report, site: Site, libraries: str) -> None:
    streams = Streams(site, libraries)
    entries = streams.entries()
    report.require("Streams has booked transfers before the disaster", entries)
    _check_balances(report, site, entries, "before Streams resumes")

    last_numbers = _add_last_transfers(site)
    transfers = committed.values(committed.read(site.bootstrap, INPUT))

    streams.revive()
    check_resumes(case, site)
    streams.wait_booked("Streams reaches the end of its input", last_numbers)
    streams.process.kill()
    committed.wait_stable(site.bootstrap)

    entries = streams.entries()
    report.check_none(f"Streams has booked each of {len(transfers)} transfers once", misbooked(transfers, entries))
    _check_balances(report, site, entries, "after Streams has resumed")
    total = sum(int(change) for _, _, change, _ in entries)
    report.check("the sum of all accounts is conserved", total == 0, f"it has changed by {total}")


def _add_last_transfers(site: Site) -> set[str]:
    """Returns their numbers. They pass through every partition, so Streams books them after all that it repeats."""
    numbers = set()
    with closing(site.raw_client()) as client:
        for partition in range(PARTITIONS):
            accounts = {str(-1 - partition * LAST_TRANSFERS - it): f"account-{it}" for it in range(LAST_TRANSFERS)}
            transfers = [(None, f"{number} {account} last 1".encode()) for number, account in accounts.items()]
            client.produce(INPUT, partition, batch(transfers))
            numbers.update(accounts)
    return numbers


def _check_balances(report: Report, site: Site, entries: list[tuple[str, ...]], when: str) -> None:
    report.check_none(f"{when}, each balance follows from the one before", miscounted(entries))

    changelog = committed.read(site.bootstrap, CHANGELOG)
    kept = {account: value.split()[2] for records in changelog.values() for _, account, value in records}
    booked = {account: balance for account, _, _, balance in entries}
    wrong = sorted(account for account in kept.keys() | booked.keys() if kept.get(account) != booked.get(account))
    report.check_none(f"{when}, the changelog has the last balances of the ledger", wrong, 4)
