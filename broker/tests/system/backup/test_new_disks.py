"""The backup of a cluster in which a node has moved to another disk, or has lost its disk."""

import shutil

import pytest

from recovery.bucket import FIRST_TIMELINE, WITHIN, now_ms, timeline_folder
from recovery.site import Site
from until import until

from .case import KEPT, SHORT_PROMISES, TIERED, Case
from .copies import ColdCopy

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("size", [1, 3])
def test_erasure_after_a_move(case: Case, size: int) -> None:
    site = case.start(size=size, configs=SHORT_PROMISES)
    cluster = site.cluster_id()
    for topic in ("trimmed", "deleted", "kept"):
        site.create(topic, KEPT)
        site.produce(topic, f"{topic}-record")
    site.wait_backed_up()

    site.stop(1)
    moved = site.data(1).with_name("moved")
    shutil.copytree(site.data(1), moved)
    shutil.rmtree(site.data(1))
    moved.rename(site.data(1))
    site.start("--moved")
    case.check("the move begins a timeline", site.wait_backed_up()["timeline"] != FIRST_TIMELINE)

    site.command("topic", "trim", "trimmed", "--to", "end", "--yes")
    site.delete("deleted")
    case.bucket.wait_erased("trimmed-record")
    case.bucket.wait_erased("deleted-record")
    old_states = timeline_folder(cluster, FIRST_TIMELINE) / "state"
    until("the old state files are deleted", lambda: not case.bucket.files(old_states), WITHIN, every=0.3)
    case.same("the status asks for no prune", _suspension(site), "")

    case.restore(site, "--topic", "kept", "--as", "restored")
    case.same("the other inherited record is kept", site.values("restored"), ["kept-record"])


def test_erasure_after_a_rollback(case: Case) -> None:
    site = case.start(configs=SHORT_PROMISES)
    cluster = site.cluster_id()
    for topic in ("trimmed", "deleted", "kept"):
        site.create(topic, KEPT)
        site.produce(topic, f"{topic}-record")
    site.wait_backed_up()
    site.stop()
    copy = ColdCopy(site, case.dir / "copy", [1])
    site.start().wait_backed_up()
    copy.start_moved(site)
    timeline = site.wait_backed_up()["timeline"]

    notice = until("the status says that erasure is suspended", lambda: _suspension(site), WITHIN, every=0.3)
    case.check("the notice has the command", f"backup prune --timeline first --cluster {cluster}" in notice, notice)
    whole = case.bucket.prune("--cluster", cluster, "--dry-run")
    case.check("a prune of everything warns", "only copy" in whole.errors and "kept/0" in whole.errors, whole)
    pruned = case.succeeds("the prune", case.bucket.prune("--cluster", cluster, "--timeline", FIRST_TIMELINE, "--yes"))
    case.same("the old timeline has no only copy", pruned["only-copies"], [])

    until("the notice ends", lambda: not _suspension(site), WITHIN, every=0.3)
    until("no other backup uses space", lambda: site.status()["backup"]["other_bytes"] == 0, WITHIN, every=0.3)
    listed = case.bucket.timelines(cluster)
    sizes = {name: sum(topic["bytes"] for topic in entry["topics"]) for name, entry in listed.items()}
    inherited = case.bucket.size(timeline_folder(cluster, FIRST_TIMELINE) / "partitions")
    case.same("the inherited objects count for the live timeline", sizes, {timeline: inherited})

    site.command("topic", "trim", "trimmed", "--to", "end", "--yes")
    site.delete("deleted")
    case.bucket.wait_erased("trimmed-record")
    case.bucket.wait_erased("deleted-record")
    case.restore(site, "--topic", "kept", "--as", "restored")
    case.same("the other inherited record is kept", site.values("restored"), ["kept-record"])


def test_missing_inherited_object(case: Case) -> None:
    site = case.start()
    site.create("events", *TIERED)
    site.produce("events", "tiered-record")
    site.wait_tiered("events")
    site.stop()
    for file in case.bucket.holders("tiered-record"):
        (case.bucket.path / file).unlink()

    ColdCopy(site, case.dir / "copy", [1]).start_moved(site)
    problem = site.wait_problem("cannot find the object")
    case.check("the status names the restore", "restore --timeline first" in problem, problem)


def test_empty_disk_before_replace(case: Case) -> None:
    """The broker with the lowest id would also write the catalog."""
    site = case.start(size=3)
    site.create("events", *TIERED)
    site.wait_caught_up()
    site.stop(1)
    shutil.rmtree(site.data(1))
    site.launch([1])

    def problems() -> str:
        return "\n".join(site.status(2)["problems"])

    until("broker 1 waits", lambda: "cluster replace 1\n" in problems() + "\n", WITHIN, every=0.3)
    since_ms = now_ms()
    until("the recovery point advances", lambda: site.recovery_point_ms(2) > since_ms, WITHIN, every=0.3)
    case.check("the status does not blame the bucket", "bucket" not in problems(), problems())


def _suspension(site: Site) -> str:
    return "".join(notice for notice in site.status()["notices"] if "retention and erasure are suspended" in notice)
