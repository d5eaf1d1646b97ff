"""Several histories in one bucket: rollbacks, clones, and clusters that replace each other."""

from collections.abc import Callable

import pytest

from recovery.bucket import FIRST_TIMELINE, WITHIN, now_ms, timeline_folder
from recovery.site import Site
from until import until

from .case import KEPT, SHORT_PROMISES, TIERED, Case
from .copies import ColdCopy
from .custody import Custody

TOPICS = {"orders": (KEPT,), "events": TIERED}

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_moved_copy(case: Case) -> None:
    _keeps_both_histories(case, ColdCopy.start_moved)


def test_volume_snapshot(case: Case) -> None:
    _keeps_both_histories(case, ColdCopy.start_in_place)


def _keeps_both_histories(case: Case, start: Callable[[ColdCopy, Site], None]) -> None:
    site, custody = _roll_back(case, start)
    cluster = site.cluster_id()
    backup = site.wait_backed_up()

    spare = case.spare()
    said = case.restore(spare)
    _check_values(case, "the default is the history after the rollback", spare, ["before", "new-1", "new-2"])
    timeline = backup["timeline"]
    case.check("the node has begun a timeline", timeline != FIRST_TIMELINE, backup)
    case.same("the report names both", (said["timeline"], said["other-timelines"]), (timeline, [FIRST_TIMELINE]))

    listed = {name: (it["parent"], it["is-default"]) for name, it in case.bucket.timelines(cluster).items()}
    case.same("so does the list", listed, {FIRST_TIMELINE: (None, False), timeline: (FIRST_TIMELINE, True)})
    until("the status shows the size of the first", lambda: site.status()["backup"]["other_bytes"], WITHIN, every=0.5)

    # The node now deletes its own objects, and must spare those with the same offsets in the first timeline.
    for topic in TOPICS:
        site.command("topic", "trim", topic, "--to", "end", "--yes")
    case.bucket.wait_erased("new-1")
    case.same("the files of the first timeline are untouched", custody.breaches(case.bucket), [])

    spare = case.spare()
    case.restore(spare, "--timeline", FIRST_TIMELINE)
    _check_values(case, "the first timeline has the lost history", spare, ["before", "lost-1", "lost-2"])


def test_pruned_timeline(case: Case) -> None:
    site, _ = _roll_back(case, ColdCopy.start_moved)
    cluster = site.cluster_id()
    timeline = site.wait_backed_up()["timeline"]

    in_use = case.bucket.prune("--cluster", cluster, "--timeline", timeline, "--yes")
    case.refuses("the timeline in use is not pruned", in_use)
    case.bucket.prune_when_idle("--cluster", cluster, "--timeline", FIRST_TIMELINE)
    case.same("the lost records are deleted", case.bucket.holders("lost-"), [])
    restorable = [name for name, entry in case.bucket.timelines(cluster).items() if entry["topics"]]
    case.same("the list has topics only for the other timeline", restorable, [timeline])
    case.refuses("the pruned timeline cannot be restored", case.bucket.check("--timeline", FIRST_TIMELINE))

    # The restart empties the cache of tiered records.
    site.restart()
    site.wait_backed_up()
    _check_values(case, "the objects that the node refers to are spared", site, ["before", "new-1", "new-2"])
    spare = case.spare()
    case.restore(spare)
    _check_values(case, "and a restore finds them", spare, ["before", "new-1", "new-2"])


def test_clone(case: Case) -> None:
    original, copy = _start_and_copy(case)
    original.ports = original.free_ports()
    original.start()
    twin = case.site(case.bucket, configs=SHORT_PROMISES)
    copy.start_moved(twin)

    _write(original, "original")
    _write(twin, "cloned")
    original.wait_backed_up()
    timeline = twin.wait_backed_up().get("timeline", FIRST_TIMELINE)

    spare = case.spare()
    unsure = case.bucket.restore(spare.bootstrap)
    case.refuses("a restore asks which timeline is meant", unsure, "--timeline", FIRST_TIMELINE, timeline)
    case.same("and creates no topic", spare.topics(), set())
    case.restore(spare, "--timeline", timeline)
    _check_values(case, "the clone's timeline has the clone's records", spare, ["before", "cloned"])

    twin.command("topic", "alter", "events", "--config", "retention.ms=1")
    twin.command("topic", "trim", "orders", "--to", "end", "--yes")
    case.bucket.wait_erased("cloned")
    original.restart()
    case.same("the original keeps its timeline", original.wait_backed_up()["timeline"], FIRST_TIMELINE)
    _check_values(case, "the clone's retention spares the original", original, ["before", "original"])

    spare = case.spare()
    case.restore(spare, "--timeline", FIRST_TIMELINE)
    _check_values(case, "and the original's backup", spare, ["before", "original"])


def test_recovered_copy(case: Case) -> None:
    """Three nodes return to the cold copy of one node, and get the newer records from the bucket."""
    site, copy = _start_and_copy(case, size=3)
    site.start()
    _write(site, "lost-1", "lost-2")
    site.wait_backed_up()
    at_ms = now_ms()

    copy.start_recovered(site)
    _write(site, "new")
    site.wait_backed_up()

    for topic in TOPICS:
        case.restore(site, "--topic", topic, "--as", f"{topic}-old", "--at", at_ms)
        case.same(f"--at has the lost {topic}", site.values(f"{topic}-old"), ["before", "lost-1", "lost-2"])
        case.restore(site, "--topic", topic, "--as", f"{topic}-new")
        case.same(f"the default has the new {topic}", site.values(f"{topic}-new"), ["before", "new"])


def test_replaced_cluster(case: Case) -> None:
    """A restored cluster backs up into the bucket of the cluster that it has replaced."""
    first = case.start()
    first.create("orders", KEPT, partitions=2)
    first.produce("orders", "--partition", "0", "january")
    first.wait_backed_up()
    old_id = first.cluster_id()
    first.kill()

    second = case.start()
    new_id = second.cluster_id()
    acl = ("leaver", "read", "--topic", "orders")
    case.restore(second)
    second.produce("orders", "--partition", "0", "february")
    second.command("acl", "allow", *acl)
    second.wait_backed_up()
    at_ms = now_ms()
    _check_list(case, old_id, new_id)

    second.command("acl", "remove", *acl)
    second.delete("orders")
    chosen = case.restore(second, "--at", at_ms)["cluster"]
    case.same("the lost cluster yields to its replacement", chosen, new_id)
    case.same("the cluster's own backup has both months", second.values("orders"), ["january", "february"])
    case.check("its old ACLs are not applied", "leaver" not in second.command("acl", "list"))

    _check_prune(case, second, old_id)


def _check_list(case: Case, old_id: str, new_id: str) -> None:
    backups = case.bucket.backups()
    case.same("the list has both clusters", set(backups), {old_id, new_id})

    old = backups[old_id]
    (timeline,) = old["timelines"]
    (topic,) = timeline["topics"]
    case.same("with their topics", (timeline["id"], topic["name"], topic["partitions"]), (FIRST_TIMELINE, "orders", 2))
    objects = case.bucket.size(timeline_folder(old_id, FIRST_TIMELINE) / "partitions")
    case.same("a topic has the size of its objects", topic["bytes"], objects)
    case.check("the totals include it", objects < timeline["bytes"] <= old["bytes"] <= case.bucket.size(old_id), old)

    point_ms = case.succeeds("a check", case.bucket.check("--cluster", old_id))["recovery-point-ms"]
    case.same("the recovery point is that of a restore", timeline["recovery-point-ms"], point_ms)
    case.check("it precedes the last write", point_ms <= timeline["last-written-ms"] < now_ms(), timeline)


def _check_prune(case: Case, site: Site, old_id: str) -> None:
    bucket = case.bucket
    case.refuses("a backup in use is not pruned", bucket.prune("--cluster", site.cluster_id(), "--yes"))

    files = bucket.files(old_id)
    unconfirmed = bucket.prune("--cluster", old_id)
    case.check("nothing is pruned without a confirmation", unconfirmed.code != 0 and bucket.files(old_id) == files)

    bucket.prune_when_idle("--cluster", old_id)
    case.same("the folder of the replaced cluster is deleted", bucket.files(old_id), [])
    site.wait_backed_up()
    case.same("a check needs no --cluster", case.succeeds("a check", bucket.check())["cluster"], site.cluster_id())


def _start_and_copy(case: Case, size: int = 1) -> tuple[Site, ColdCopy]:
    """Leaves node 1 stopped. The tiered record is then only in the bucket."""
    site = case.start(size=size, configs=SHORT_PROMISES)
    for topic, configs in TOPICS.items():
        site.create(topic, *configs)
    # The first consumer creates the topic of the groups' offsets, which must not coincide with the copy.
    site.position("readers", "orders")
    _write(site, "before")
    site.wait_backed_up()
    site.wait_tiered("events")

    site.wait_caught_up()
    site.stop(1)
    return site, ColdCopy(site, case.dir / "copy", [1])


def _roll_back(case: Case, start: Callable[[ColdCopy, Site], None]) -> tuple[Site, Custody]:
    site, copy = _start_and_copy(case)
    cluster = None
    # Each start raises the epochs of the history that is lost.
    for value in ("lost-1", "lost-2"):
        cluster = site.start().cluster_id()
        _write(site, value)
        site.wait_backed_up()
        site.stop()

    custody = Custody()
    custody.seal(case.bucket, cluster, [FIRST_TIMELINE])
    start(copy, site)
    _write(site, "new-1", "new-2")
    return site, custody


def _write(site: Site, *values: str) -> None:
    for topic in TOPICS:
        site.produce(topic, *values)


def _check_values(case: Case, law: str, site: Site, values: list[str]) -> None:
    case.same(law, {topic: site.values(topic) for topic in TOPICS}, dict.fromkeys(TOPICS, values))
