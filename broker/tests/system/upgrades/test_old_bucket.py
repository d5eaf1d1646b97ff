"""The bucket of each release still restores, and the node that wrote it continues with this version.

Each archive `fixtures/bucket-*` contains a bucket and the data directory of its node, which was killed. Never change an
archive. For a new release, `E2E_WRITE_FIXTURE=0.2.0 .ci/e2e old-bucket` adds one.
"""

import os
import tarfile
from pathlib import Path

import pytest

import linked
from archives import FIXTURES, essential
from recovery.bucket import WITHIN
from recovery.site import Site
from system.backup.case import CLEANED, KEPT, TIERED, Case
from until import until

NUMBERED = [f"record {number}" for number in range(20)]
TRIMMED_TO = 5
# The offsets of the ledger's two committed transactions. An aborted one lies between them.
BOOKED = {**dict.fromkeys(range(10), "c0"), **dict.fromkeys(range(22, 32), "c2")}
TABLE = {"kept": "first", "updated": "second"}
ACL = ("ann", "read", "--topic", "events")


@pytest.mark.timeout(500)
def test_the_backup_of_each_release_restores(stage, report):
    if release := os.environ.get("E2E_WRITE_FIXTURE"):
        _write(Case(stage, report, "writing"), FIXTURES / f"bucket-{release}.tar.xz")

    fixtures = sorted(FIXTURES.glob("bucket-*"))
    report.check("there is a fixture", fixtures)
    for fixture in fixtures:
        name = fixture.name.removesuffix(".tar.xz")
        report.say(f"----  {name}")
        _read(Case(stage, report, name), fixture)
        stage.kill_all()


def _write(case: Case, fixture: Path) -> None:
    site = case.start()
    site.create("ledger", KEPT)
    linked.transact(site.bootstrap, "ledger", "cac")

    # Each half of the records gets an object of its own.
    site.create("events", *TIERED)
    site.create("trimmed", KEPT)
    for half in (NUMBERED[:10], NUMBERED[10:]):
        for topic in ("events", "trimmed"):
            site.produce(topic, *half)
        site.wait_backed_up()
    site.wait_tiered("events")
    site.command("topic", "trim", "trimmed", "--to", TRIMMED_TO, "--yes")

    site.create("table", KEPT, *CLEANED)
    site.send("table", ("kept", "first"), ("updated", "replaced"), ("deleted", "replaced"))
    case.bucket.wait_stored("replaced")
    site.send("table", ("deleted", None), ("updated", "second"))
    until("the table is compacted", lambda: "replaced" not in site.values("table"), WITHIN, every=0.5)

    linked.commit(site.bootstrap, "billing", "events", 7)
    site.command("acl", "allow", *ACL)
    site.wait_backed_up(more_ms=2_000)
    site.kill()

    with tarfile.open(fixture, "x:xz", preset=9) as archive:
        archive.add(case.bucket.path, "bucket", filter=essential)
        archive.add(site.data(1), "data-1", filter=essential)


def _read(case: Case, fixture: Path) -> None:
    site = case.site(case.bucket)
    with tarfile.open(fixture) as archive:
        archive.extractall(case.dir)
    (case.dir / "data-1").rename(site.data(1))

    spare = case.spare()
    case.restore(spare)
    _check_contents(case, "a restore", spare, NUMBERED)
    case.same("a restore has the group's offset", spare.position("billing", "events"), (7, "note"))
    spare.kill()

    site.start("--moved")
    case.same("the old node has its tiered records only in the bucket", site.local_start("events"), len(NUMBERED))
    _check_contents(case, "the old node", site, NUMBERED)
    site.produce("events", "new")
    site.wait_backed_up()
    case.same("its status has no problem", site.status()["problems"], [])

    spare = case.spare()
    case.restore(spare)
    _check_contents(case, "a restore of its new backup", spare, [*NUMBERED, "new"])


def _check_contents(case: Case, whose: str, site: Site, events: list[str]) -> None:
    def values(topic: str) -> dict[int, str | None]:
        return {offset: value for offset, (_, value) in site.read(topic)[0].records.items()}

    case.same(f"{whose} has the committed transactions", values("ledger"), BOOKED)
    case.same(f"{whose} has the tiered records", values("events"), dict(enumerate(events)))
    untrimmed = dict(enumerate(NUMBERED[TRIMMED_TO:], TRIMMED_TO))
    case.same(f"{whose} lacks the trimmed records", values("trimmed"), untrimmed)

    table = dict(site.read("table")[0].records.values())
    case.same(f"{whose} has the table", {key: value for key, value in table.items() if value}, TABLE)
    case.check(f"{whose} has the ACL", "ann" in site.command("acl", "list"))
