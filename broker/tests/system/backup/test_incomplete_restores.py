"""A restore that is repeated, throttled, or given an incomplete backup."""

import json
import time
from pathlib import Path

import pytest

from clock import DAY, Clock
from recovery.bucket import WITHIN, now_ms
from recovery.site import Site
from until import until

from .case import KEPT, Case
from .gateway import SLOW_DOWN, Gateway, Refusal

HOUR_MS = 3_600_000
THROTTLED_SECONDS = 5

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_reused_name(case: Case) -> None:
    site = case.start()
    words = ("--topic", "orders", "--as", "orders-old")
    site.create("orders", KEPT)
    site.produce("orders", "rehearsal")
    site.wait_backed_up()

    said = case.restore(site, *words)
    restored = [{"topic": "orders-old", "partition": 0, "start": 0, "end": 1}]
    case.same("the report has the offsets", said.get("partitions"), restored)
    case.same("a repetition skips the topic", case.restore(site, *words)["skipped"], ["orders-old"])

    site.produce("orders", "more")
    site.wait_backed_up()
    case.refuses("it fails once the backup has more", case.bucket.restore(site.bootstrap, *words), "orders-old")

    # This topic has no more records than the copy, so only its id shows that the copy is stale.
    site.delete("orders")
    site.create("orders", KEPT)
    site.produce("orders", "real")
    site.wait_backed_up()
    site.delete("orders")
    case.refuses("and for another topic of that name", case.bucket.restore(site.bootstrap, *words), "orders-old")
    case.same("the copy is unchanged", site.values("orders-old"), ["rehearsal"])

    site.delete("orders-old")
    case.restore(site, *words)
    case.same("a free name gets the last topic", site.values("orders-old"), ["real"])


def test_cluster_in_use(case: Case) -> None:
    old = case.start()
    acl = ("leaver", "read", "--topic", "orders")
    for topic in ("orders", "scratch"):
        old.create(topic, KEPT)
        old.produce(topic, "old")
    old.command("acl", "allow", *acl)
    old.wait_backed_up()
    old.kill()

    new = case.spare()
    case.restore(new)
    case.check("the first restore applies the ACLs", "leaver" in new.command("acl", "list"))
    new.produce("orders", "new")
    new.command("acl", "remove", *acl)

    new.delete("scratch")
    case.refuses("the second refuses a cluster in use", case.bucket.restore(new.bootstrap), "scratch", "--topic")
    case.restore(new, "--topic", "scratch")
    case.same("its hint brings the deleted topic back", new.values("scratch"), ["old"])
    case.same("the third skips both topics", case.restore(new)["skipped"], ["orders", "scratch"])
    case.same("the other topic is unchanged", new.values("orders"), ["old", "new"])
    case.check("a revoked ACL stays revoked", "leaver" not in new.command("acl", "list"))

    case.restore(new, "--with-settings")
    case.check("--with-settings applies it again", "leaver" in new.command("acl", "list"))


def test_lost_object(case: Case) -> None:
    site = case.start()
    site.create("orders", KEPT)
    site.create("table", "cleanup.policy=compact")
    site.create("sound", KEPT)
    site.produce("sound", "whole")

    # Each step gets objects of its own. The table's second one has a tombstone.
    for step, updates in (("first", []), ("second", [("first", None)]), ("third", [])):
        site.produce("orders", f"{step} order")
        site.send("table", *updates, (step, f"{step} value"))
        case.bucket.wait_stored(f"{step} order")
        case.bucket.wait_stored(f"{step} value")
    site.wait_backed_up()
    site.kill()
    for file in case.bucket.holders("second order") + case.bucket.holders("second value"):
        (case.bucket.path / file).unlink()

    spare = case.spare()
    failed = case.bucket.restore(spare.bootstrap)
    case.refuses("a restore names the gaps and the flag", failed, "orders/0", "table/0", "--allow-gaps")
    spare.command("link", "promote", "--force")
    case.refuses("a forced promotion does not count as a restore", case.bucket.restore(spare.bootstrap), "orders")

    spare = case.spare()
    gaps = case.restore(spare, "--allow-gaps")["gaps"]
    named = [topic for topic in ("orders", "table", "sound") if any(topic in gap for gap in gaps)]
    case.same("--allow-gaps names the gaps too", named, ["orders", "table"])
    orders = {0: (None, "first order"), 2: (None, "third order")}
    case.same("the other records keep their offsets", spare.read("orders")[0].records, orders)
    case.same("no value outlives its lost tombstone", spare.read("table")[0].records, {3: ("third", "third value")})
    case.same("a sound topic is complete", spare.values("sound"), ["whole"])

    spare.produce("orders", "next")
    case.same("the topic is writable", spare.bounds("orders"), (0, 4))


def test_empty_state_file(case: Case) -> None:
    site = _with_orders(case.start())
    site.kill()
    newest = max(_catalogs(case), key=lambda file: file.stat().st_mtime_ns)
    newest.write_bytes(b"")

    spare = case.spare()
    failed = case.bucket.restore(spare.bootstrap)
    case.refuses("a restore names the file and the flag", failed, newest.name, "--allow-gaps")
    gaps = case.restore(spare, "--allow-gaps")["gaps"]
    case.check("--allow-gaps names the file too", any(newest.name in gap for gap in gaps), gaps)
    case.same("and restores from an earlier file", spare.values("orders"), ["paid"])


def test_clock_was_ahead(case: Case) -> None:
    site = case.site(case.bucket)
    clock = Clock(case.stage, "clock-was-ahead")
    clock.rule(site.nodes[1])
    _with_orders(site.start())

    for seconds in (600, DAY):
        clock.move(seconds)
        known = _catalogs(case)
        until("catalogs are written", lambda known=known: len(_catalogs(case) - known) > 2, WITHIN)
        clock.move(-seconds)

    site.create("late", KEPT)
    site.produce("late", "after the jump")
    written_ms = now_ms()
    site.wait_backed_up()
    until("the status reports files from the future", lambda: "future" in json.dumps(site.status()), WITHIN, every=0.5)
    site.kill()

    spare = case.spare()
    said = case.restore(spare)
    found = {topic: spare.values(topic) for topic in spare.topics()}
    case.same("the restore has the later topic", found, {"orders": ["paid"], "late": ["after the jump"]})
    case.check("its recovery point is true", written_ms <= said["recovery-point-ms"] <= now_ms(), said)


def test_late_backup(case: Case) -> None:
    """The backup of a topic is switched on, and the cluster is lost before the first upload."""
    with Gateway(case.stage) as gateway:
        site = case.start(gateway.bucket)
        site.create("orders", KEPT, "remote.log.copy.disable=true")
        site.produce("orders", "a", "b", "c")
        written_ms = now_ms()
        site.wait_backed_up()

        gateway.refuse(SLOW_DOWN, "PUT", "/partitions/")
        site.command("topic", "alter", "orders", "--reset", "remote.log.copy.disable")
        until("an upload is refused", lambda: gateway.refused, WITHIN)
        before = len(gateway.store.puts)
        until("catalogs follow", lambda: sum("catalog" in key for key in gateway.store.puts[before:]) > 2, WITHIN)
        case.check("the status claims no backup of the records", site.recovery_point_ms() <= written_ms, site.status())
        site.kill()

        outcome = gateway.bucket.restore(case.spare().bootstrap)
        is_reported = outcome.code == 1 and "orders" in outcome.errors
        is_earlier = outcome.code == 0 and outcome.said["recovery-point-ms"] <= written_ms
        case.check("nor does a restore", is_reported or is_earlier, outcome)


def test_throttled(case: Case) -> None:
    with Gateway(case.stage) as gateway:
        _with_orders(case.start(gateway.bucket)).kill()
        spare = case.spare()
        times: list[float] = []

        def throttle(method: str, path: str) -> Refusal | None:
            if method != "GET" or "/state/" not in path:
                return None
            times.append(time.monotonic())
            return SLOW_DOWN if times[-1] - times[0] < THROTTLED_SECONDS else None

        gateway.refusal = throttle
        case.succeeds("a restore whose state files are throttled", gateway.bucket.restore(spare.bootstrap))
        case.check("it has repeated the requests", gateway.refused > 1, gateway.refused)
        case.same("and has the records", spare.values("orders"), ["paid"])


def test_due_records(case: Case) -> None:
    """Retention spares old records for five minutes after their arrival, which is enough for their backup."""
    site = case.start()
    site.create("orders", f"retention.ms={HOUR_MS}")
    site.send("orders", *((None, value) for value in "abc"), timestamps=[now_ms() - 2 * HOUR_MS] * 3)
    site.wait_backed_up()
    # Group offsets come from a round before the recovery point. If the topic is in no such round, a restore warns.
    site.wait_backed_up()
    site.delete("orders")

    said = case.restore(case.spare(), "--topic", "orders", "--config", KEPT)
    case.same("with --config, no record is due", (said["due"], said["warnings"]), ({}, []))

    said = case.restore(site, "--topic", "orders")
    case.check("without it, a restore warns of retention", any("retention" in text for text in said["warnings"]), said)
    case.same("and counts the records that are due", said["due"], {"orders": 3})


def test_left_behind(case: Case) -> None:
    site = _with_orders(case.start())
    site.create("scratch", "remote.log.copy.disable=true")
    password = case.dir / "password"
    password.write_text("the password of ann")
    site.command("user", "create", "ann", "--new-password-file", password)
    site.wait_backed_up()
    site.kill()

    spare = case.spare()
    texts = case.restore(spare, "--config", "retention.ms=123456789")["left-behind"]
    case.check("the report names the users", any("user" in text for text in texts), texts)
    case.check("and the topic without a backup", any("scratch" in text for text in texts), texts)

    settings = json.loads(spare.command("topic", "describe", "orders", "--json"))["settings"]
    case.check("--config overrides a topic's config", "123456789" in json.dumps(settings), settings)


def _catalogs(case: Case) -> set[Path]:
    return set(case.bucket.path.glob("*/state/*catalog*"))


def _with_orders(site: Site) -> Site:
    site.create("orders", KEPT)
    site.produce("orders", "paid")
    site.wait_backed_up()
    return site
