"""The two promises about deleted records: they can come back within the undo window, and then leave the bucket."""

from collections.abc import Callable

import pytest

from recovery.bucket import WITHIN, now_ms
from recovery.site import Site
from until import until

from .case import CLEANED, KEPT, SHORT_PROMISES, TIERED, Case

# With the default window of 12 intervals, deleted records would have left the bucket after this time.
DEFAULT_ERASURE_MS = 25_000
SLOW_RETENTION_MS = 70_000
HOUR_MS = 3_600_000
LONG_WINDOW = {**SHORT_PROMISES, "bucket.undo.window.ms": 3_600_000}

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_wrong_deletions(case: Case) -> None:
    site = case.start(configs=LONG_WINDOW)
    topics = {"trimmed": (KEPT,), "expired": (KEPT,), "tiered-trimmed": TIERED, "tiered-expired": TIERED}
    for topic, configs in topics.items():
        site.create(topic, "segment.ms=500", *configs)
        site.produce(topic, "long gone", "a", "b")
        site.command("topic", "trim", topic, "--to", 1, "--yes")
    site.wait_backed_up()
    at_ms = now_ms()

    for topic in topics:
        if topic.endswith("trimmed"):
            site.command("topic", "trim", topic, "--to", "end", "--yes")
        else:
            site.command("topic", "alter", topic, "--config", "retention.ms=1")
            until(f"retention empties {topic}", lambda topic=topic: site.bounds(topic) == (3, 3), WITHIN, every=0.3)
            site.command("topic", "alter", topic, "--config", KEPT)
        site.produce(topic, "later")
    site.wait_backed_up(DEFAULT_ERASURE_MS)

    for topic in topics:
        case.restore(site, "--topic", topic, "--as", f"{topic}-then", "--at", at_ms)
        case.same(f"--at brings back the records of {topic}", site.values(f"{topic}-then"), ["a", "b", "later"])
        case.restore(site, "--topic", topic, "--as", f"{topic}-now")
        case.same("without --at they stay deleted", site.values(f"{topic}-now"), ["later"])


def test_wrong_compaction(case: Case) -> None:
    site = case.start(configs=LONG_WINDOW)
    site.create("table", *CLEANED)
    before = [("kept", "old"), ("deleted", "doomed")]
    site.send("table", *before)
    site.wait_backed_up()
    at_ms = now_ms()

    site.send("table", ("deleted", None), ("kept", "new"))
    _wait_compacted(site, lambda values: not {"old", "doomed"} & set(values))
    site.wait_backed_up(DEFAULT_ERASURE_MS)

    # The copies must not be compacted before they are read.
    uncleaned = ("--topic", "table", "--config", "min.compaction.lag.ms=86400000")
    case.restore(site, *uncleaned, "--as", "then", "--at", at_ms)
    records = site.read("then")[0].records
    case.same("--at brings back the replaced values", [records.get(0), records.get(1)], before)
    case.same("their successors follow", dict(records.values()), {"kept": "new", "deleted": None})

    case.restore(site, *uncleaned, "--as", "until", "--until", at_ms)
    case.same("--until gives the table of that time", list(site.read("until")[0].records.values()), before)


def test_garbage_after_time(case: Case) -> None:
    site = case.start()
    site.create("orders", KEPT)
    site.produce("orders", "a")
    site.wait_backed_up()

    site.produce("orders", "b")
    until_ms = now_ms()
    site.produce("orders", "garbage")
    site.wait_backed_up()

    # The state files show that this record came later, whatever its timestamp says.
    site.send("orders", (None, "backdated"), timestamps=[until_ms - HOUR_MS])
    # For a time before a topic existed, only the timestamps can decide. These two records share a batch.
    site.create("imported", KEPT)
    site.send("imported", (None, "early"), (None, "late"), timestamps=[until_ms - 3 * HOUR_MS, until_ms - HOUR_MS])
    site.wait_backed_up()

    spare = case.spare()
    said = case.restore(spare, "--until", until_ms)
    case.same("--until leaves out later records", spare.values("orders"), ["a", "b"])
    case.same("and later topics", said["partitions"], [{"topic": "orders", "partition": 0, "start": 0, "end": 2}])

    case.restore(site, "--topic", "orders", "--as", "all", "--at", until_ms)
    case.same("--at alone keeps later records", site.values("all"), ["a", "b", "garbage", "backdated"])

    case.restore(spare, "--topic", "imported", "--until", until_ms - 2 * HOUR_MS)
    case.same("--until can end inside a batch", spare.values("imported"), ["early"])


def test_trimmed_records(case: Case) -> None:
    """Each trim deletes a part of an object. One topic is idle, and the others have objects too large to be merged."""
    site = case.start(configs=SHORT_PROMISES)
    filler = [(None, f"{number:01000}") for number in range(5_000)]
    topics = {"idle": ((KEPT,), [(None, "stays")]), "large": ((KEPT,), filler), "tiered": (TIERED, filler)}
    for topic, (configs, others) in topics.items():
        site.create(topic, *configs)
        site.send(topic, (None, f"secret of {topic}"), *others)
        case.bucket.wait_stored(f"secret of {topic}")
    site.wait_tiered("tiered")

    for topic in topics:
        site.command("topic", "trim", topic, "--to", 1, "--yes")
    case.bucket.wait_erased("secret of")
    site.wait_backed_up()

    spare = case.spare()
    case.restore(spare)
    for topic, (_, others) in topics.items():
        kept = dict(enumerate(others, 1))
        case.same(f"after the erasure, the node serves the rest of {topic}", site.read(topic)[0].records, kept)
        case.same("a restore has the rest too", spare.read(topic)[0].records, kept)


def test_compacted_value(case: Case) -> None:
    site = case.start(configs=SHORT_PROMISES)
    site.create("table", *CLEANED, "max.compaction.lag.ms=2000")
    site.send("table", ("ann", "secret of ann"), ("bob", "secret of bob"), ("eve", "stays"))
    case.bucket.wait_stored("secret of bob")

    site.send("table", ("ann", None), ("bob", "public"))
    _wait_compacted(site, lambda values: not any("secret" in (value or "") for value in values))
    case.bucket.wait_erased("secret of")
    site.wait_backed_up()

    spare = case.spare()
    case.restore(spare)
    values = [value for value in spare.values("table") if value]
    case.same("the replaced values are erased, and a restore has the others", values, ["stays", "public"])


def test_deleted_topic(case: Case) -> None:
    site = case.start(configs=SHORT_PROMISES)
    for topic in ("deleted", "kept"):
        site.create(topic, KEPT)
        site.produce(topic, f"record of {topic}")
    site.wait_backed_up()
    case.bucket.wait_stored("record of deleted")

    site.delete("deleted")
    case.bucket.wait_erased("record of deleted")
    erased = case.bucket.restore(site.bootstrap, "--topic", "deleted")
    case.refuses("a restore does not pass an erased topic off as empty", erased, "deleted")

    case.restore(site, "--topic", "kept", "--as", "copy")
    case.same("the other topic is kept", site.values("copy"), ["record of kept"])


def test_slow_tiered_topic(case: Case) -> None:
    """Small objects are merged every 32 seconds. That must not renew the age of their records."""
    site = case.start()
    site.create("events", *TIERED[1:], f"retention.ms={SLOW_RETENTION_MS}", "segment.ms=2000")
    sent_ms: list[int] = []

    def has_expired() -> bool:
        sent_ms.append(now_ms())
        site.send("events", (None, "small"), timestamps=sent_ms[-1:])
        return site.bounds("events")[0] > 0

    until("retention deletes from a topic that is still written", has_expired, 2 * WITHIN, every=0.2)
    start, _ = site.bounds("events")
    case.check("it deletes only records that are due", sent_ms[start - 1] + SLOW_RETENTION_MS <= now_ms(), start)


def _wait_compacted(site: Site, is_done: Callable[[list[str | None]], bool]) -> None:
    until("the table is compacted", lambda: is_done(site.values("table")), WITHIN, every=0.5)
