"""What the operator does in a drill. Each action begins and ends with a running cluster under load."""

from collections.abc import Callable
from contextlib import closing
from functools import partial

from clock import DAY
from recovery.bucket import Directory, now_ms, timeline_folder
from system.applications import relay

from .copies import ColdCopy
from .drill import UNDO_WINDOW_MS, Drill, Request, Saved
from .load import EVENTS, LEDGER, PARTITIONS, TABLE
from .running import Running

Action = Callable[[Drill], None]


def rehearse_twice(drill: Drill) -> None:
    """Restores the cluster into a spare node, and repeats that once the backup has more."""
    history = drill.live.history
    with drill.spare_node() as spare:
        first = drill.restore(spare, Request(history))
        drill.live.settle()
        if drill.restore(spare, Request(history, may_fail=True)) is None:
            is_same = all(spare.bounds(*place) == bounds for place, bounds in first.bounds.items())
            drill.report.check("a refused restore changes nothing", is_same)


def reuse_name(drill: Drill) -> None:
    """Restores a topic under a name that an earlier restore has taken, and frees the name if the command refuses."""
    live = drill.live
    name = "rehearsal"
    request = partial(Request, live.history, name=name)
    live.history.copies.add(name)
    if name not in live.site.topics():
        drill.restore(live.site, request(drill.luck.choice((EVENTS, LEDGER, TABLE))))
        live.settle()

    topic = drill.luck.choice((EVENTS, LEDGER, TABLE))
    if drill.restore(live.site, request(topic, may_fail=True)) is None:
        live.site.delete(name)
        drill.restore(live.site, request(topic))
    live.settle()


def take_cold_copy(drill: Drill) -> None:
    """Copies node 1 or all nodes while a transaction is open."""
    live = drill.live
    nodes = drill.luck.choice(([1], [1, 2, 3], [1, 2, 3]))
    if drill.saved:
        drill.saved.disks.delete()

    with live.held():
        live.site.wait_caught_up()
        drill.saved = _stop_and_copy(drill, nodes)
        live.site.start()
    live.load.wait_rounds(5)


def roll_back(drill: Drill) -> None:
    """Loses the disks, and returns to the cold copy. Both histories must stay restorable."""
    if drill.saved is None:
        take_cold_copy(drill)
    saved = drill.saved
    lost = drill.live
    site = lost.site

    # The history that is lost gets a topic and higher epochs than the copy has.
    site.restart(drill.luck.randint(1, 3))
    lost.add_topic(drill.name("lost"))
    lost.settle()
    drill.end(lost)
    may_lack_objects = saved.may_lack_objects

    disks = saved.disks
    ways = [disks.start_recovered] if disks.nodes == [1] else [disks.start_moved, disks.start_in_place]
    start = drill.luck.choice(ways)
    drill.report.say(f"      {start.__name__}")
    start(site)
    drill.live = live = Running.on_copy(site, saved.history, drill.luck)
    live.resume()
    live.add_topic(drill.name("new"))
    live.settle(may_lack_objects)

    with drill.spare_node() as spare:
        drill.restore(spare, Request(live.history))
        drill.restore(spare, Request(lost.history, LEDGER, "lost-ledger", at_ms=lost.history.promised_ms))


def clone(drill: Drill) -> None:
    """Runs a copy of all nodes beside the original, with the same bucket, and deletes the tiered records there."""
    live = drill.live
    live.halt()
    saved = _stop_and_copy(drill, [1, 2, 3])

    # The clone would contact the addresses in its metadata, so the original leaves those to the clone.
    live.site.ports = live.site.free_ports()
    live.site.start()
    live.resume()

    site = drill.new_cluster("clone")
    saved.disks.start_moved(site)
    drill.cloned_clusters.add(live.history.cluster)
    twin = Running.on_copy(site, saved.history, drill.luck)
    twin.resume()
    twin.add_topic(drill.name("cloned"))
    for number in range(PARTITIONS):
        twin.trim((EVENTS, number), site.bounds(EVENTS, number)[1])
    twin.settle()
    live.settle()

    drill.rehearse(Request(live.history))
    drill.end(twin)
    drill.rehearse(Request(twin.history, names_timeline=True, may_fail=saved.may_lack_objects))
    site.discard()
    saved.disks.delete()


def move_bucket(drill: Drill) -> None:
    """Follows "Another bucket" of the manual, but forgets one node until the status complains."""
    live = drill.live
    old = drill.bucket
    new = Directory(drill.stage.dir / drill.name("bucket"))
    *moved, forgotten = drill.luck.sample((1, 2, 3), 3)

    old.copy_new_files(new)
    drill.bucket = live.site.bucket = new
    for node in moved:
        live.site.restart(node)
    live.site.wait_problem("bucket")

    live.site.restart(forgotten)
    old.copy_new_files(new)
    old.delete()
    live.settle()
    drill.rehearse(Request(live.history))


def unmount_bucket(drill: Drill) -> None:
    live = drill.live
    with drill.bucket.unmounted():
        live.site.wait_problem("bucket")
        live.load.wait_rounds(drill.luck.randint(10, 60))
        drill.rehearse(Request(live.history, may_fail=True))
        strays = [str(file) for file in drill.bucket.files()]
        drill.report.check_none("the brokers write nothing into the empty mount point", strays)

    # The recovery points that the status has shown meanwhile must be true.
    drill.rehearse(Request(live.history))
    live.settle()


def jump_clock(drill: Drill) -> None:
    """Sets the clock of one node or of all nodes wrong for a while."""
    live = drill.live
    nodes = drill.luck.choice(([1], [2], [3], [1, 2, 3]))
    seconds = drill.luck.choice((-600, 600, DAY))
    drill.report.say(f"      the clocks of {nodes} jump by {seconds} s")
    for node in nodes:
        if "LD_PRELOAD" not in live.site.nodes[node].env:
            drill.clocks[node].rule(live.site.nodes[node])
            live.site.restart(node)
    if drill.saved:
        drill.saved.is_exposed = True

    for step in (seconds, -seconds):
        for node in nodes:
            drill.clocks[node].move(step)
        live.load.wait_rounds(drill.luck.randint(15, 60))

    live.add_topic(drill.name("late"))
    live.settle()
    drill.rehearse(Request(live.history))


def undo(drill: Drill) -> None:
    """Deletes records by a wrong trim or retention, and gets them back with --at once the bucket knows the mistake."""
    live = drill.live
    topic = drill.luck.choice((EVENTS, LEDGER))
    is_trim = drill.luck.random() < 0.5
    drill.report.say(f"      a wrong {'trim' if is_trim else 'retention'} of {topic}")

    # Only uploaded records can come back.
    ends = {(topic, number): live.site.bounds(topic, number)[1] for number in range(PARTITIONS)}
    if not is_trim:
        live.halt()
    live.settle()

    at_ms = now_ms()
    if is_trim:
        for place, end in ends.items():
            live.trim(place, end)
    else:
        live.expire(topic)
        live.resume()
    live.settle()

    name = drill.name("undone")
    live.history.copies.add(name)
    # On a very slow machine, the window can end before the restore does.
    expires_ms = at_ms + UNDO_WINDOW_MS * 3 // 4
    drill.restore(live.site, Request(live.history, topic, name, at_ms, expires_ms=expires_ms))
    live.site.delete(name)


def prune(drill: Drill) -> None:
    """Deletes the backup of a history that has ended. The running cluster may still refer to its objects."""
    if not drill.ended:
        roll_back(drill)
    live = drill.live.history
    bucket = drill.bucket
    refused = bucket.prune("--cluster", live.cluster, "--timeline", live.timelines[-1], "--yes")
    drill.report.require("the timeline in use cannot be pruned", refused.code == 1, refused.complaint)

    victim = drill.luck.choice(drill.ended)
    is_whole = victim.cluster != live.cluster
    victims = [it for it in drill.ended if it.cluster == victim.cluster] if is_whole else [victim]
    timelines = [timeline for history in victims for timeline in history.timelines]
    for words in [()] if is_whole else [("--timeline", timeline) for timeline in timelines]:
        bucket.prune_when_idle("--cluster", victim.cluster, *words)

    drill.ended = [history for history in drill.ended if all(history is not it for it in victims)]
    for timeline in timelines:
        drill.custody.release(victim.cluster, timeline)
    if drill.saved:
        drill.saved.is_exposed = True

    folders = [victim.cluster] if is_whole else [timeline_folder(victim.cluster, it) / "state" for it in timelines]
    left = [str(file) for folder in folders for file in bucket.files(folder)]
    drill.report.check_none(f"the {'cluster' if is_whole else 'timeline'} is pruned", left, 4)
    drill.rehearse(Request(live))


def lose_all_disks(drill: Drill) -> None:
    """Restores a new cluster, which has the same bucket, and goes on with that cluster."""
    restore_after_disaster(drill, is_hasty=drill.luck.random() < 0.5)
    drill.live.resume()
    drill.live.settle()


def restore_after_disaster(drill: Drill, is_hasty: bool = False) -> None:
    """Leaves the new cluster without a load. A hasty relay deletes its last input without waiting for the upload."""
    lost = drill.live
    if is_hasty:
        lost.load.deletable_ms = now_ms() + 1000 * DAY
    else:
        _outrun_backup(drill)

    lost.load.wait_rounds(drill.luck.randint(1, 10))
    drill.end(lost)
    lost.site.discard()
    if drill.saved:
        drill.saved.disks.delete()
        drill.saved = None

    site = drill.new_cluster().start()
    site.wait_bucket()
    found = drill.restore(site, Request(lost.history, may_skip_input=is_hasty))
    history = lost.history.restored(site.cluster_id(), found.partitions, now_ms())
    history.journal = found.journal
    drill.live = Running(site, history, drill.luck)


ALL: tuple[Action, ...] = (
    rehearse_twice,
    reuse_name,
    take_cold_copy,
    roll_back,
    clone,
    move_bucket,
    unmount_bucket,
    jump_clock,
    undo,
    prune,
    lose_all_disks,
)


def _outrun_backup(drill: Drill) -> None:
    """Lets the relay delete uploaded input whose output can never be uploaded."""
    live = drill.live
    with live.held(), closing(live.site.raw_client()) as client:
        relay.hold_back(client)
        *_, last = live.history.journal.inputs.values()

    drill.bucket.wait_stored(last.value)
    live.load.deletable_ms = last.sent_ms + 1
    live.load.wait_rounds(10)


def _stop_and_copy(drill: Drill, nodes: list[int]) -> Saved:
    live = drill.live
    time_ms = now_ms()
    live.site.stop(*nodes)
    disks = ColdCopy(live.site, drill.stage.dir / drill.name("copy"), nodes)
    return Saved(disks, live.history.snapshot(), time_ms)
