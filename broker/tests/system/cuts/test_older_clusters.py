"""A cluster below feature level 15 takes no cuts. Its copies keep every record, with a warning."""

from system.backup.case import Case

from .bank import Bank, create_topics
from .books import DEBITS, Books
from .checks import PARTIAL_WARNING, Standby


def test_copies_without_a_cut_warn(case: Case) -> None:
    source = case.site(case.bucket).start("--max-feature-level=14")
    source.wait_bucket()
    create_topics(source)
    standby = Standby(case, source)

    with Bank(source) as bank:
        standby.wait_shown(bank)
        source.wait_backed_up()
        bank.hold_back_credits()
        bank.work(500)

        standby.wait_copied(DEBITS)
        source.produce(DEBITS, "the last upload")
        case.bucket.wait_stored("the last upload")
        bank.lose_site()

    warnings = standby.promote()
    case.check("the promotion warns", PARTIAL_WARNING in warnings, warnings)
    case.check("and keeps the late debits", "lack their credit" in str(Books.read(standby.site).torn()))

    spare = case.spare()
    said = case.restore(spare)
    case.check("the restore warns", DEBITS in said["partial-transactions"], said)
    case.check("and keeps the late debits", "lack their credit" in str(Books.read(spare).torn()))
