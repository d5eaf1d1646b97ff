"""What the status and the metrics say while the bucket is not what it seems."""

import json
import re
import signal
from collections.abc import Callable
from functools import partial

import pytest
from confluent_kafka import Producer

from cluster import NOT_YET
from recovery.bucket import WITHIN, Directory, now_ms
from recovery.site import Site
from stage import http_get
from until import until

from .case import KEPT, SHORT_PROMISES, TIERED, Case
from .gateway import ACCESS_DENIED, SLOW_DOWN, Gateway

PROBLEMS = "flotilla_backup_problems"
AGE = "flotilla_backup_age_seconds"
# A broker vouches for a moment 10 seconds later, so a false recovery point would appear within this time.
WATCHED_MS = 25_000

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_forgotten_broker(case: Case) -> None:
    """The bucket is copied with its marker, and one broker keeps the old one."""
    site = case.start(size=3)
    site.create("orders", KEPT, partitions=3)
    _write_everywhere(site, "before")
    site.wait_backed_up()

    old = case.bucket
    case.bucket = site.bucket = Directory(case.dir / "new")
    old.copy_new_files(case.bucket)
    for node in (1, 2):
        site.restart(node)
    _write_everywhere(site, "after")
    written_ms = now_ms()

    shown_ms = _latest_point(site, 1, lambda: now_ms() > written_ms + WATCHED_MS)
    case.check("the recovery point stands still", shown_ms < written_ms, shown_ms - written_ms)
    site.wait_problem("bucket")

    site.restart(3)
    old.copy_new_files(case.bucket)
    site.wait_backed_up()
    spare = case.spare()
    case.restore(spare)
    case.same("with all brokers, the new bucket has everything", spare.values("orders"), ["before", "after"] * 3)


def test_election(case: Case) -> None:
    """An open transaction keeps later records from the bucket, while their leader is stopped or killed."""
    site = case.start(size=3)
    site.create("orders", KEPT)
    settings = {"transactional.id": "slow", "transaction.timeout.ms": 900_000, "log_level": 0}
    slow = Producer({"bootstrap.servers": site.bootstrap, **settings})
    slow.init_transactions(WITHIN)
    slow.begin_transaction()
    slow.produce("orders", "open")
    slow.flush(WITHIN)
    site.produce("orders", "held back")
    written_ms = now_ms()

    for stop in (signal.SIGTERM, signal.SIGTERM, signal.SIGKILL):
        leader = _leader(site, 1)
        witness = leader % 3 + 1
        begun_ms = now_ms()
        shown_ms = _latest_point(site, witness, lambda begun_ms=begun_ms: now_ms() > begun_ms + WATCHED_MS)

        site.nodes[leader].signal(stop)
        shown_ms = max(shown_ms, _latest_point(site, witness, partial(_is_replaced, site, leader, witness)))
        case.check(f"{stop.name} brings no false recovery point", shown_ms <= written_ms, shown_ms - written_ms)
        site.start()

    slow.commit_transaction(WITHIN)
    site.wait_backed_up()
    case.check("the recovery point passes once the bucket has the records", case.bucket.holders("held back"))


def test_unmounted(case: Case) -> None:
    """At the default interval, 40 MB are uploaded long before the next state file is due."""
    site = case.start(interval="5m")
    site.create("events", KEPT, "remote.storage.enable=true", "local.retention.bytes=1000000")
    until("there is a recovery point", site.recovery_point_ms, WITHIN, every=0.3)
    records = [(None, f"{number:0100000}") for number in range(400)]

    with case.bucket.unmounted():
        site.send("events", *records)
        until("the node tries to upload", lambda: site.status()["problems"] or case.bucket.files(), WITHIN, every=0.3)
        case.same("nothing is written into the mount point", case.bucket.files(), [])
        site.wait_problem("bucket")
        case.same("the disk keeps the records", site.local_start("events"), 0)

    until("the disk drops records once the bucket is back", partial(site.local_start, "events"), WITHIN, every=0.5)
    site.restart()
    case.check("a consumer gets all records", list(site.read("events")[0].records.values()) == records)


def test_archived_objects(case: Case) -> None:
    def archive(entry: re.Match[bytes]) -> bytes:
        return entry[0].replace(b"STANDARD", b"DEEP_ARCHIVE") if b"/partitions/" in entry[0] else entry[0]

    with Gateway(case.stage) as gateway:
        site = case.start(gateway.bucket)
        site.create("events", *TIERED)
        site.produce("events", "paid")
        site.wait_backed_up()
        site.wait_tiered("events")
        case.same("a sound bucket has no problem", site.metric(PROBLEMS), 0)

        gateway.edit_list = partial(re.sub, rb"<Contents>.*?</Contents>", archive)
        gateway.refuse((403, "InvalidObjectState"), "GET", "/partitions/")
        site.wait_problem("archive")
        case.check("the status and the metric report archived objects", site.metric(PROBLEMS) > 0)

        checked = gateway.bucket.check()
        case.refuses("so does a check", checked, "archive")
        case.check("which does not blame the keys", "Check the keys" not in checked.errors, checked)

        site.restart()
        site.wait_problem("archive")
        case.check("a restart does not hide them", site.metric(PROBLEMS) > 0)


def test_refused_deletes(case: Case) -> None:
    with Gateway(case.stage) as gateway:
        site = case.start(gateway.bucket, configs=SHORT_PROMISES)
        site.create("orders", KEPT)
        site.produce("orders", "trimmed")
        site.wait_backed_up()

        gateway.refuse(ACCESS_DENIED, "DELETE", "/partitions/")
        site.command("topic", "trim", "orders", "--to", "end", "--yes")
        site.wait_problem("AccessDenied")

        silent = []
        for number in range(15):
            value = f"upload {number}."
            site.produce("orders", value)
            until("the record is uploaded", partial(gateway.has, value), WITHIN)
            if not any("AccessDenied" in problem for problem in site.status()["problems"]):
                silent.append(number)
        case.same("uploads that succeed do not clear the problem", silent, [])
        case.check("the metric counts it", site.metric(PROBLEMS) > 0)
        case.check("the log has it", "AccessDenied" in site.nodes[1].log_since())

        gateway.allow_all()
        until("the record is deleted after all", lambda: not gateway.has("trimmed"), WITHIN, every=0.5)
        until("the problem ends", lambda: not (site.status()["problems"] or site.metric(PROBLEMS)), WITHIN, every=0.5)


def test_restart_during_outage(case: Case) -> None:
    with Gateway(case.stage) as gateway:
        site = case.start(gateway.bucket)
        site.create("orders", KEPT)
        site.wait_backed_up()

        gateway.refuse(SLOW_DOWN)
        site.produce("orders", "waiting")
        written_ms = now_ms()
        until("the backup falls behind", lambda: site.metric(AGE) > 30, WITHIN, every=0.5)

        site.restart()
        site.wait_problem("bucket")
        case.check("after a restart, the metric still reports the outage", site.metric(PROBLEMS) > 0)
        case.check("the status claims no backup of the record", site.recovery_point_ms() <= written_ms, site.status())

        gateway.allow_all()
        site.wait_backed_up()
        case.check("the backup catches up", gateway.has("waiting"))
        until("the metric returns to 0", lambda: site.metric(PROBLEMS) == 0, WITHIN, every=0.5)


def _write_everywhere(site: Site, value: str) -> None:
    for number in range(3):
        site.produce("orders", "--partition", str(number), value)


def _leader(site: Site, node: int) -> int | None:
    page = http_get(f"http://{site.address(node, 'manager-http')}/v1/partitions?prefix=orders", 30)[1]
    return json.loads(page)["partitions"][0]["leader"]


def _is_replaced(site: Site, leader: int, witness: int) -> bool:
    return not site.nodes[leader].alive and _leader(site, witness) not in (leader, None)


def _latest_point(site: Site, node: int, is_over: Callable[[], bool]) -> int:
    """The latest recovery point that a node shows until the condition holds."""
    shown = [0]

    def watch() -> bool:
        shown.append(site.recovery_point_ms(node))
        return is_over()

    until("the watch ends", watch, WITHIN, ignoring=NOT_YET)
    return max(shown)
