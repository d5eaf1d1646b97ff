"""A restore gives programs the state that was asked for, or says what is missing."""

import pytest
from confluent_kafka import Producer

from recovery.bucket import FIRST_TIMELINE, now_ms

from .case import KEPT, Case
from .copies import ColdCopy

HOUR_MS = 3_600_000
# The positions of groups are a few state files older than the recovery point.
POSITIONS_MS = 2_000

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_whole_queue(case: Case) -> None:
    site = case.start()
    site.command("queue", "create", "mail", "--attempts", 9)
    site.command("queue", "send", "mail", "--delay", "7d", "reminder")
    site.command("queue", "send", "mail", "cancelled", "finished", "unfinished")
    site.command("queue", "cancel", "mail", "0:1")
    site.command("queue", "work", "mail", "--count", 1, "--", "true")
    configs = site.command("group", "configs", "mail")
    site.wait_backed_up(POSITIONS_MS)

    spare = case.spare()
    case.same("a full restore has no warning", case.restore(spare)["warnings"], [])
    case.restore(spare, "--topic", "mail", "--as", "copy")
    site.command("queue", "delete", "mail", "--yes")
    said = case.restore(site, "--topic", "mail")
    case.check("the missing dead-letter topic is named", "--topic mail.dead" in str(said["left-behind"]), said)
    case.restore(site, "--topic", "mail.dead")

    for target, queue in ((spare, "mail"), (spare, "copy"), (site, "mail")):
        case.same("the queue has its settings", target.command("group", "configs", queue), configs)
        ran = target.command("queue", "work", queue, "--count", 1, "--", "cat")
        case.check("no settled job runs", "unfinished" in ran, ran)
        case.check("the scheduled job waits", "reminder" in target.command("queue", "jobs", queue))


def test_ordered_queue(case: Case) -> None:
    site = case.start()
    site.command("queue", "create", "mail", "--ordered")
    site.command("queue", "send", "mail", "--key=a", "--delay=7d", "--id=reminder", "a1")
    site.command("queue", "send", "mail", "--key-separator=:", "a:a2", "b:b1", "b:b2")
    site.command("queue", "work", "mail", "--count=1", "--", "true")
    site.wait_backed_up(POSITIONS_MS)

    spare = case.spare()
    case.restore(spare)
    show = ("--count=1", "--", "sh", "-c", 'echo "$(cat) $JOB_IDENTITY"')
    ran = [target.command("queue", "work", "mail", *show) for target in (site, spare)]
    case.check("the same job runs next, with the same identity", ran[0] == ran[1] and ran[0].startswith("b2 "), ran)
    case.check("its key blocks a job", "a2" in spare.command("queue", "jobs", "mail", "--state=blocked"))

    repeat = spare.command("queue", "send", "mail", "--key=a", "--delay=7d", "--id=reminder", "a1")
    case.check("the id of a restored job is remembered", "That job is scheduled" in repeat, repeat)

    site.command("queue", "send", "mail", "--id=lost", "password reset")
    sent = spare.command("queue", "send", "mail", "--id=lost", "password reset")
    case.check("an id whose job is not in the backup is accepted", sent.startswith("sent 1 record"), sent)


def test_purged_input_and_transactions(case: Case) -> None:
    site = case.start(configs={"bucket.undo.window.ms": HOUR_MS})
    for topic in ("input", "output", "ledger"):
        site.create(topic, KEPT)
    site.produce("input", "a", "b", "c")
    site.command("consume", "input", "--group", "app", "--count", 1)
    site.wait_backed_up(POSITIONS_MS)

    # The open transaction holds back the upload of the output, and with it the recovery point.
    _begin_transaction(site.bootstrap, "output")
    site.produce("output", *site.command("consume", "input", "--group", "app", "--count", 1).split())
    site.command("topic", "trim", "input", "--to", 2, "--yes")
    _begin_transaction(site.bootstrap, "ledger").commit_transaction(60)
    site.produce("input", "after the trim")
    case.bucket.wait_stored("after the trim")
    case.bucket.wait_stored("booked in ledger")
    site.kill()

    spare = case.spare()
    said = case.restore(spare)
    case.same("the purged input is back", spare.values("input"), ["a", "b", "c", "after the trim"])
    case.same("the group reads it again", (spare.position("app", "input")[0], said["skipped-input"]), (1, []))
    case.same("a late transaction is left out", (spare.values("ledger"), said["partial-transactions"]), ([], []))

    lenient = case.spare()
    said = case.restore(lenient, "--allow-partial-transactions")
    case.same("on request, it is restored", lenient.values("ledger"), ["booked in ledger"])
    case.same("and its topic is named", said["partial-transactions"], ["ledger"])


def test_input_is_uploaded_before_a_trim(case: Case) -> None:
    site = case.start(interval="20s", configs={"bucket.undo.window.ms": HOUR_MS})
    for topic in ("input", "output"):
        site.create(topic, KEPT)
    site.produce("input", "done")
    site.command("consume", "input", "--group", "app", "--count", 1)
    site.wait_backed_up(POSITIONS_MS)

    _begin_transaction(site.bootstrap, "output")
    site.produce("input", "purged at once")
    site.produce("output", *site.command("consume", "input", "--group", "app", "--count", 1).split())
    site.command("topic", "trim", "input", "--to", 2, "--yes")
    site.produce("input", "after the trim")
    case.bucket.wait_stored("after the trim")
    site.kill()

    spare = case.spare()
    case.same("the restore skips no input", case.restore(spare)["skipped-input"], [])
    case.same("the purged input is back", spare.values("input"), ["done", "purged at once", "after the trim"])


def test_chosen_times(case: Case) -> None:
    site = case.start(interval="5s")
    site.wait_backed_up()
    case.refuses("the cluster's own empty backup is no success", case.bucket.restore(site.bootstrap), "own backup")
    site.command("queue", "create", "mail")
    site.wait_backed_up()

    site.send("mail", (None, "reminder"), (None, "good"), timestamps=[now_ms() + HOUR_MS, now_ms()])
    until_ms = now_ms()
    site.produce("mail", "garbage")
    case.restore(site, "--topic", "mail", "--as", "undone", "--until", until_ms)
    case.same("--until waits, and passes a scheduled job", site.values("undone"), ["reminder", "good"])

    site.kill()
    for flag in ("--at", "--until"):
        case.refuses(f"{flag} refuses the future", case.bucket.check(flag, now_ms() + HOUR_MS), "in the future")
        case.refuses("and a time that the backup never reaches", case.bucket.check(flag, now_ms()), "only up to")


def test_move_and_rollback(case: Case) -> None:
    site = case.start()
    site.create("orders", KEPT)
    site.produce("orders", "old")
    at_ms = site.wait_backed_up()["recovery_point_ms"]
    site.stop()
    ColdCopy(site, case.dir / "moved", [1]).start_moved(site)
    site.produce("orders", "new")
    written_ms = now_ms()
    site.wait_backed_up()

    case.same("a move is no rollback", case.succeeds("a check", case.bucket.check())["rolled-back-to-ms"], None)
    case.refuses("--at does not silently end at the move", case.bucket.check("--at", at_ms), "--timeline first")
    case.succeeds("--at with the timeline", case.bucket.check("--at", at_ms, "--timeline", FIRST_TIMELINE))

    site.stop()
    copy = ColdCopy(site, case.dir / "copy", [1])
    site.start().produce("orders", "discarded")
    discarded_ms = site.wait_backed_up(POSITIONS_MS)["recovery_point_ms"]
    copy.start_moved(site)
    site.produce("orders", "replacement")
    site.wait_backed_up()

    said = case.succeeds("a check", case.bucket.check())
    case.check("the time of a rollback is given", written_ms < (said["rolled-back-to-ms"] or 0) < discarded_ms, said)


def _begin_transaction(bootstrap: str, topic: str) -> Producer:
    settings = {"transactional.id": topic, "transaction.timeout.ms": 900_000, "log_level": 0}
    producer = Producer({"bootstrap.servers": bootstrap, **settings})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(topic, f"booked in {topic}")
    producer.flush(60)
    return producer
