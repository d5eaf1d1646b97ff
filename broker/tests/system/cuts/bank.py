"""An exactly-once program that fills the topics of books.py. Each branch has a transactional producer in a thread."""

import random
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, Self

from raw_client import Client, Pair, batch
from raw_members import TransactionalProducer
from recovery.bucket import WITHIN, now_ms
from recovery.site import Site
from system.applications import relay
from system.backup.case import KEPT
from system.differential.codec import Message
from until import until

from .books import (
    ACCOUNT,
    BALANCES,
    BRANCHES,
    CREDITS,
    DEBITS,
    GROUP,
    RECEIPTS,
    TRANSFERS,
    WITH_RECEIPT,
    Books,
    TransferId,
    book,
    read_transfers,
)

COMPACTED = ("cleanup.policy=compact", "segment.ms=100", "min.cleanable.dirty.ratio=0")
# The cleaner keeps each record for 5 s.
CLEANING_MS = 7_000
ACCOUNTS_PER_BRANCH = 5
ABORTED_SHARE = 0.2
# The longest pause between two requests, in seconds. The pauses keep several transactions open at most moments.
PAUSE = 0.04
TRANSACTION_TIMEOUT_MS = 600_000


@dataclass
class Commit:
    transfers: set[TransferId]
    sent_ms: int
    acknowledged_ms: int | None = None


@dataclass(frozen=True)
class Note:
    """An acknowledged plain record."""

    offset: int
    value: str
    acknowledged_ms: int


def create_topics(site: Site) -> None:
    site.create(TRANSFERS, KEPT, partitions=BRANCHES)
    site.create(DEBITS, KEPT)
    site.create(CREDITS, KEPT)
    site.create(BALANCES, *COMPACTED)


def wait_cleaned(site: Site) -> None:
    """Waits until the cleaner has covered all balances that the site has now."""
    site.send(BALANCES, ("probe", "replaced"), ("probe", "kept"))
    until("the balances are compacted", lambda: "replaced" not in site.values(BALANCES), WITHIN, every=1)


class Bank:
    """A context manager. The bank continues from the offsets and the balances that it finds in the site."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self._halted = threading.Event()
        self._error: Exception | None = None

        books = Books.read(site)
        has_receipts = RECEIPTS in site.topics()
        self._tellers = [_Teller(site, branch, books, has_receipts, self._halted) for branch in range(BRANCHES)]
        self._threads = [threading.Thread(target=self._run, args=[teller], daemon=True) for teller in self._tellers]

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._halted.set()

    def work(self, more_ms: int = 0) -> None:
        """Waits until each branch has committed a transaction that is at least `more_ms` later than this call."""
        wanted_ms = now_ms() + more_ms

        def has_worked() -> bool:
            self._raise_error()
            return all(any(it.acknowledged_ms and it.sent_ms > wanted_ms for it in t.commits) for t in self._tellers)

        until("each branch commits", has_worked, WITHIN + more_ms / 1000)

    def add_receipts(self) -> None:
        """Creates a topic, to which all later transactions write too."""
        self.site.create(RECEIPTS, KEPT)
        for teller in self._tellers:
            teller.has_receipts = True

    def hold_back_credits(self) -> None:
        """Leaves a transaction open. Backups and links then copy the later debits, but not their credits."""
        with closing(self.site.raw_client()) as client:
            relay.hold_back(client, CREDITS)

    def finish(self) -> None:
        """Books the remaining input, and leaves no transaction open."""
        for teller in self._tellers:
            teller.is_closing = True
        self._join()

    def lose_site(self) -> None:
        """Kills all nodes in the middle of the work."""
        self.site.kill()
        self._halted.set()
        self._join()

    def committed_before(self, time_ms: int) -> set[TransferId]:
        return self._transfers(lambda it: it.acknowledged_ms is not None and it.acknowledged_ms < time_ms)

    def committed_after(self, time_ms: int) -> set[TransferId]:
        return self._transfers(lambda it: it.sent_ms > time_ms)

    def notes_before(self, time_ms: int) -> dict[int, str]:
        return {it.offset: it.value for teller in self._tellers for it in teller.notes if it.acknowledged_ms < time_ms}

    def _transfers(self, is_wanted: Callable[[Commit], bool]) -> set[TransferId]:
        return {it for teller in self._tellers for each in filter(is_wanted, teller.commits) for it in each.transfers}

    def _run(self, teller: "_Teller") -> None:
        try:
            teller.run()
        except Exception as error:
            self._error = error

    def _join(self) -> None:
        until("the branches stop", lambda: not any(thread.is_alive() for thread in self._threads), WITHIN)
        self._raise_error()

    def _raise_error(self) -> None:
        if self._error:
            raise self._error


class _Halted(Exception):
    """The test has ended, or the site is lost."""


class _PausingClient(Client):
    """Pauses before each attempt, and gives up once the bank is halted."""

    def __init__(self, site: Site, halted: threading.Event) -> None:
        super().__init__(site.raw_client().cluster)
        self._halted = halted

    def send(self, find: Callable[[], int], api: str, version: int, **arguments: Any) -> Message:
        def pause_and_find() -> int:
            if self._halted.wait(random.uniform(0, PAUSE)):
                raise _Halted
            return find()

        return super().send(pause_and_find, api, version, **arguments)


class _Teller:
    """Adds transfers to the input of one branch, and books them. An aborted transaction is repeated."""

    def __init__(self, site: Site, branch: int, books: Books, has_receipts: bool, halted: threading.Event) -> None:
        self.has_receipts = has_receipts
        self.is_closing = False
        self.commits: list[Commit] = []
        self.notes: list[Note] = []

        self._client = _PausingClient(site, halted)
        self._branch = branch
        self._transfers = list(books.transfers[branch])
        self._position = books.positions[branch]
        self._balances = Counter(books.balances())

    def run(self) -> None:
        with closing(self._client), suppress(_Halted):
            producer = TransactionalProducer(self._client, transactional_id(self._branch), TRANSACTION_TIMEOUT_MS)
            while not self.is_closing:
                self._add_transfer()
                self._transact(producer)

            while self._position < len(self._transfers):
                self._transact(producer)

    def _add_transfer(self) -> None:
        source, target = (f"{ACCOUNT}-{self._branch}-{it}" for it in random.sample(range(ACCOUNTS_PER_BRANCH), 2))
        transfer = f"{source} {target} {random.randint(1, 3)}"
        offset = self._client.produce(TRANSFERS, self._branch, batch([(None, transfer.encode())]))

        # A request that was repeated after a fault may have stored the transfer twice.
        if offset == len(self._transfers):
            self._transfers.append(transfer)
        else:
            self._transfers = read_transfers(self._client, self._branch)

    def _transact(self, producer: TransactionalProducer) -> None:
        offsets = range(self._position, len(self._transfers))
        balances = self._balances.copy()
        accounts = {account for offset in offsets for account in book(balances, self._transfers[offset])}

        def entries(suffix: str = "") -> list[Pair]:
            return [(b"%d" % self._branch, f"{offset}{suffix}".encode()) for offset in offsets]

        writes = {CREDITS: entries(), DEBITS: entries()}
        writes[BALANCES] = [(it.encode(), b"%d" % balances[it] if balances[it] else None) for it in accounts]
        if self.has_receipts:
            writes |= {DEBITS: entries(WITH_RECEIPT), RECEIPTS: entries()}

        for topic in random.sample(list(writes), len(writes)):
            producer.write(topic, 0, writes[topic], now_ms())
        self._write_note()
        producer.commit_offset(GROUP, TRANSFERS, offsets.stop, partition=self._branch)

        if random.random() < ABORTED_SHARE:
            producer.end(committed=False)
            return

        commit = Commit({(self._branch, offset) for offset in offsets}, now_ms())
        self.commits.append(commit)
        producer.end(committed=True)
        commit.acknowledged_ms = now_ms()

        self._position = offsets.stop
        self._balances = balances

    def _write_note(self) -> None:
        value = f"note {len(self.notes)} of branch {self._branch}"
        offset = self._client.produce(DEBITS, 0, batch([(None, value.encode())]))
        self.notes.append(Note(offset, value, now_ms()))


def transactional_id(branch: int) -> str:
    return f"teller-{branch}"
