"""The cluster of a busy bank is lost, and its standby is promoted with `--force`."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from linked import WITHIN
from raw_client import batch
from recovery.site import Site
from system.backup.case import Case
from until import until

from .bank import CLEANING_MS, Bank, create_topics, wait_cleaned
from .books import BALANCES, CREDITS, DEBITS, Books
from .checks import (
    ALLOW_PARTIAL,
    PARTIAL_WARNING,
    Standby,
    check_includes,
    check_promoted,
    check_promotion,
    check_resumes,
    check_whole,
)

CUT_AGE = "flotilla_link_cut_age_seconds"
# At this rate, the ballast takes the link longer than the cleaner keeps a record. Above 1 MiB, the cleaner would wait.
SLOW = ("--rate", "80k")
BALLAST_BATCHES = 90
BALLAST_VALUE = bytes(10_000)


def test_a_standby_that_keeps_up(case: Case) -> None:
    """The last transactions write to a topic that the link has probably not found yet."""
    source, standby = _start(case)
    with Bank(source) as bank:
        standby.wait_shown(bank)
        wait_cleaned(source)
        standby.wait_shown(bank)

        bank.add_receipts()
        bank.work(1_000)
        bank.lose_site()

    check_promotion(case, standby)
    check_resumes(case, standby.site)


def test_an_idle_source_loses_nothing(case: Case) -> None:
    source, standby = _start(case)
    with Bank(source) as bank:
        bank.work()
        bank.add_receipts()
        bank.work(500)
        bank.finish()

    original = Books.read(source)
    standby.link.wait_same(DEBITS)
    until("no transaction waits for a cut", lambda: standby.site.metric(CUT_AGE) == 0, WITHIN)
    source.kill()

    case.same("the offsets are those of the source", check_promotion(case, standby).positions, original.positions)


def test_a_standby_that_lags(case: Case) -> None:
    source, standby = _start(case, *SLOW)
    with Bank(source) as bank:
        standby.wait_shown(bank)
        _write_ballast(source)
        bank.work(500)
        standby.wait_copied(DEBITS)
        bank.lose_site()
        standby.process.kill()

    case.check("the standby stores parts of transactions", Books.read(standby.site, "read_uncommitted").flaws())
    check_promotion(case, standby)
    check_resumes(case, standby.site)


def test_the_source_compacts_what_the_link_has_not_copied(case: Case) -> None:
    """The last whole transactions lie behind the ballast. Their balances are replaced before the link gets there."""
    source, standby = _start(case, *SLOW)
    with Bank(source) as bank:
        standby.wait_shown(bank)
        _write_ballast(source)
        bank.work(1_500)
        bank.hold_back_credits()
        bank.work(500)

        standby.wait_copied(BALANCES)
        bank.work(1_500)
        bank.lose_site()

    check_promotion(case, standby)
    check_resumes(case, standby.site)


def test_hidden_records_stay_hidden(case: Case) -> None:
    """Through the standby's cleaner, a restart, and a second promotion."""
    source, standby = _start(case)
    with Bank(source) as bank:
        _copy_debits_without_credits(bank, standby, CLEANING_MS)

    age = standby.site.metric(CUT_AGE)
    case.check("the metric shows that transactions wait for a cut", age >= CLEANING_MS / 2000, age)
    promoted = check_promotion(case, standby)

    standby.site.kill()
    standby.site.start()
    restarted = check_promoted(case, standby.site, "after a kill")
    case.same("the kill changes no offset", restarted.positions, promoted.positions)

    wait_cleaned(standby.site)
    standby.site.restart()
    check_promoted(case, standby.site, "after a compaction and a restart")

    resumed = check_resumes(case, standby.site)
    standby.promote()
    repeated = check_whole(case, standby.site, "after a second promotion")
    case.same("the second promotion changes no offset", repeated.positions, resumed.positions)


def test_promotions_race_with_the_link(case: Case) -> None:
    """The source is not lost, so the link continues to copy records and cuts."""
    source, standby = _start(case)
    with Bank(source) as bank:
        standby.wait_shown(bank)
        with ThreadPoolExecutor() as both:
            promotions = [both.submit(standby.promote) for _ in range(2)]

        warnings = "".join(promotion.result() for promotion in promotions)
        case.check("no promotion warns of partial transactions", PARTIAL_WARNING not in warnings, warnings)
        promoted = check_promoted(case, standby.site, "after the promotions")

        # The link copies offsets every 5 s.
        bank.work(6_000)
        later = check_promoted(case, standby.site, "while the link still runs")
        case.same("the link changes no offset", later.positions, promoted.positions)
        check_resumes(case, standby.site)


def test_allow_partial_transactions(case: Case) -> None:
    source, standby = _start(case)
    with Bank(source) as bank:
        _copy_debits_without_credits(bank, standby, 500)

    stored = Books.read(standby.site, "read_uncommitted")
    warnings = standby.promote(ALLOW_PARTIAL)
    case.check("the promotion warns of partial transactions", PARTIAL_WARNING in warnings, warnings)

    books = Books.read(standby.site)
    case.check("debits lack their credits", "lack their credit" in str(books.torn()))
    for topic in (DEBITS, CREDITS):
        check_includes(case, f"all copied {topic} are shown", books.topics[topic], stored.topics[topic])


def _start(case: Case, *flags: str) -> tuple[Site, Standby]:
    source = case.spare()
    create_topics(source)
    return source, Standby(case, source, *flags)


def _copy_debits_without_credits(bank: Bank, standby: Standby, more_ms: int) -> None:
    """Ends with the loss of the source."""
    standby.wait_shown(bank)
    bank.hold_back_credits()
    bank.work(more_ms)
    standby.wait_copied(DEBITS)
    bank.lose_site()


def _write_ballast(source: Site) -> None:
    batches = [batch([(b"ballast-%d" % number, BALLAST_VALUE)]) for number in range(BALLAST_BATCHES)]
    with closing(source.raw_client()) as client:
        for records in batches:
            client.produce(BALANCES, 0, records)
