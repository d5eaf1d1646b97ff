"""Restores and promotes a bank, and judges the result."""

from collections.abc import Collection
from contextlib import closing
from typing import Any

from linked import WITHIN, Link
from recovery.bucket import now_ms
from recovery.site import Site
from stage import binary, run
from system.backup.case import Case
from until import until

from .bank import Bank
from .books import BALANCES, CREDITS, DEBITS, TRANSFERS, Books

ALLOW_PARTIAL = "--allow-partial-transactions"
PARTIAL_WARNING = "a transaction may have been copied to only some of its partitions"


class Standby:
    """A site that follows `source`, which must have the bank's topics."""

    def __init__(self, case: Case, source: Site, *flags: str, size: int = 1) -> None:
        self.site = case.site(None, size=size).start()
        self.link = Link(case.stage, source.bootstrap, self.site.bootstrap, *flags)
        self.process = self.link.start(f"link-to-{self.site.dir.name}")
        self.promotion = [binary("flotilla"), "link", "promote", "--force", "--bootstrap", self.site.bootstrap]
        self._source = source

        topics = {TRANSFERS, DEBITS, CREDITS, BALANCES}
        until("the link creates the topics", lambda: topics <= self.site.topics(), WITHIN, every=0.3)

    def wait_copied(self, topic: str) -> None:
        """Waits until the standby stores what the source has in the topic now, whether or not consumers see it."""
        with closing(self._source.raw_client()) as source, closing(self.site.raw_client()) as copy:
            end = source.offset(topic, 0, -1)
            until(f"{topic} is copied up to {end}", lambda: copy.offset(topic, 0, -1) >= end, WITHIN, every=0.1)

    def wait_shown(self, bank: Bank) -> None:
        """Waits until consumers of committed records see all transactions that the bank has committed by now."""
        bank.work()
        wanted = bank.committed_before(now_ms())

        def is_shown() -> bool:
            books = Books.read(self.site)
            return all(wanted <= books.entries(topic).keys() for topic in (DEBITS, CREDITS))

        until("the standby shows the transactions", is_shown, WITHIN, every=0.3)

    def promote(self, *flags: str) -> str:
        """Returns the warnings."""
        return run([*self.promotion, *flags], WITHIN, check=True).stderr


def check_whole(case: Case, site: Site, when: str) -> Books:
    books = Books.read(site)
    case.same(f"{when}, transactions are whole, and offsets and balances agree with them", books.flaws(), [])
    return books


def check_includes(case: Case, law: str, found: Collection[Any], wanted: Collection[Any]) -> None:
    missing = sorted(set(wanted) - set(found))
    case.check(f"{law}: {len(wanted)}", wanted and not missing, f"{len(missing)} are missing, such as {missing[:3]}")


def check_restore(case: Case, bank: Bank, target: Site, *flags: object, leaves_out: bool = False) -> Books:
    said = case.restore(target, *flags)
    warnings = [warning for warning in said["warnings"] if "a part of a transaction" in warning]
    case.same("the restore warns of no partial transaction", said["partial-transactions"] + warnings, [])

    if leaves_out:
        case.check("the restore says that it leaves transactions out", "newest cut" in str(said["warnings"]), said)

    books = check_whole(case, target, "after the restore")
    check_recovery_point(case, bank, books, said["recovery-point-ms"])
    return books


def check_recovery_point(case: Case, bank: Bank, books: Books, point_ms: int) -> None:
    transfers = bank.committed_before(point_ms)
    check_includes(case, "the transfers from before the recovery point are booked", books.entries(DEBITS), transfers)

    notes = bank.notes_before(point_ms).items()
    check_includes(case, "the plain records from before the recovery point are there", books.notes().items(), notes)


def check_promotion(case: Case, standby: Standby) -> Books:
    shown = Books.read(standby.site)
    stored = Books.read(standby.site, "read_uncommitted")
    warnings = standby.promote()
    case.check("the promotion warns of no partial transaction", PARTIAL_WARNING not in warnings, warnings)

    books = check_promoted(case, standby.site, "after the promotion")
    for topic in (DEBITS, CREDITS):
        check_includes(case, f"the {topic} that consumers have seen stay", books.entries(topic), shown.entries(topic))
    check_includes(case, "the copied plain records stay", books.notes().items(), stored.notes().items())
    return books


def check_promoted(case: Case, site: Site, when: str) -> Books:
    """A link copies no aborted records, so the isolation level must make no difference."""
    books = check_whole(case, site, when)
    case.same(f"{when}, the same holds for `read_uncommitted`", Books.read(site, "read_uncommitted").flaws(), [])
    return books


def check_resumes(case: Case, site: Site) -> Books:
    with Bank(site) as bank:
        bank.work()
        bank.finish()

    books = check_whole(case, site, "after the bank has resumed")
    case.same("the bank has booked all its input", books.positions, [len(it) for it in books.transfers])
    return books
