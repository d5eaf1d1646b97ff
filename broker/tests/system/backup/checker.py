"""The invariant of the drill: the data after a successful restore is exactly what the command says it has restored."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from recovery.contents import Partition
from system.applications.journal import Journal

from .history import History, Place, Write

# A group's offset is taken from before the recovery point. It may only be missing if the first commit is this recent.
COMMIT_GRACE_MS = 60_000


@dataclass(frozen=True)
class Claim:
    """What a restore that exited with 0 was asked for, and what it has reported. Topics have their original names."""

    point_ms: int
    # When the command ended.
    ended_ms: int
    is_whole: bool = True
    # The value of --at.
    at_ms: int | None = None
    # The start and end offsets in the report.
    bounds: dict[Place, tuple[int, int]] | None = None
    # The time of the log start offsets, which can be a little before the recovery point.
    offsets_ms: int | None = None


@dataclass(frozen=True)
class Found:
    """What the destination cluster contains. `position` is the group's offset and metadata, after a whole restore."""

    topics: dict[str, list[Partition]]
    position: tuple[int, str | None] | None = None
    # The journal with which the applications can continue in that cluster.
    journal: Journal = field(default_factory=Journal)

    @property
    def partitions(self) -> dict[Place, Partition]:
        return {(name, number): it for name, topic in self.topics.items() for number, it in enumerate(topic)}

    @property
    def bounds(self) -> dict[Place, tuple[int, int]]:
        return {place: (partition.start, partition.end) for place, partition in self.partitions.items()}


def flaws(history: History, claim: Claim, found: Found) -> list[str]:
    """Returns a sentence for each difference. The recovery point that the status has shown must hold too."""
    point_ms = max(claim.point_ms, history.promised_ms)
    problems = [*_of_report(claim, found), *_of_topics(history, claim, found, point_ms)]

    for place in sorted(found.bounds.keys() & history.writes.keys()):
        partition = found.topics[place[0]][place[1]]
        texts = _of_partition(history, place, partition, claim, point_ms)
        problems += [f"{place[0]}/{place[1]}: {text}" for text in texts]

    problems += _of_transactions(history, found)
    if found.position is not None:
        problems += _of_group(history, claim, found)
    return problems


def _of_report(claim: Claim, found: Found) -> Iterator[str]:
    if claim.point_ms > claim.ended_ms:
        yield f"the recovery point is {claim.point_ms - claim.ended_ms} ms in the future"

    for place, reported in (claim.bounds or {}).items():
        if found.bounds.get(place) != reported:
            yield f"the report gives {place} the offsets {reported}, but the cluster has {found.bounds.get(place)}"


def _of_topics(history: History, claim: Claim, found: Found, point_ms: int) -> Iterator[str]:
    for name, partitions in found.topics.items():
        if name not in history.topics:
            yield f"topic {name} belongs to another history"
        elif len(partitions) != history.topics[name].partitions:
            yield f"topic {name} has {len(partitions)} partitions"

    for name, topic in history.topics.items():
        if claim.is_whole and topic.created_ms < point_ms and name not in found.topics:
            yield f"topic {name} is missing, although it was created before the recovery point"


def _of_partition(history: History, place: Place, partition: Partition, claim: Claim, point_ms: int) -> Iterator[str]:
    writes = history.writes[place]
    foreign = [at for at, pair in partition.records.items() if at not in writes or writes[at].pair != pair]
    if foreign:
        example = str(partition.records[foreign[0]])[:60]
        yield f"{len(foreign)} records are aborted or of another history, such as {example} at offset {foreign[0]}"

    # A restore of an earlier time undoes the deletions after that time.
    deletions = [it for it in history.deletions if it.place == place]
    latest_start = max((it.start for it in deletions if claim.at_ms is None or it.begun_ms < claim.at_ms), default=0)
    # A transaction from after the recovery point may be left out, even if later plain records are restored.
    due = {
        offset: write
        for offset, write in writes.items()
        if offset >= latest_start and write.acknowledged_ms is not None
        if write.acknowledged_ms < point_ms or (offset < partition.end and not write.transaction)
    }

    if history.topics[place[0]].is_compacted:
        yield from _of_table(writes, partition)
        missing = [offset for offset in due if offset >= partition.end]
    else:
        missing = [offset for offset in due if offset not in partition.records]
    if missing:
        yield f"{len(missing)} acknowledged records are missing, between the offsets {min(missing)} and {max(missing)}"

    starts_ms = min(claim.point_ms, claim.offsets_ms or claim.point_ms)
    earliest_start = max((it.start for it in deletions if it.ended_ms < starts_ms), default=0)
    if claim.at_ms is None and any(offset < earliest_start for offset in partition.records):
        yield f"records before offset {earliest_start} are back, although they were deleted before the recovery point"


def _of_table(writes: dict[int, Write], partition: Partition) -> Iterator[str]:
    """Each key must have the value that it had at the partition's end offset."""
    expected = dict(writes[offset].pair for offset in sorted(writes) if offset < partition.end)
    actual = dict(partition.records[offset] for offset in sorted(partition.records))

    for key, value in expected.items():
        if value is None and actual.get(key) is not None:
            yield f"the deleted key {key} is back"
        elif actual.get(key) != value:
            yield f"key {key} lacks its last value"


def _of_transactions(history: History, found: Found) -> Iterator[str]:
    """The transactions are whole, and those that are restored end with the one that has set the group's offset."""
    kept = history.kept_records(found.partitions)
    if torn := [name for name, records in kept.items() if any(records) and not all(records)]:
        yield f"{len(torn)} transactions are torn, such as {torn[0]}"

    order = [name for name in history.commits if name in kept]
    restored = [name for name in order if any(kept[name])]
    if restored != order[: len(restored)]:
        yield f"transactions are left out, although the later {restored[-1]} is restored"

    if found.position is None:
        return
    _, last = found.position
    names = list(history.commits)
    consumed = set(names[: names.index(last) + 1]) if last in names else set()

    if repeated := [name for name in restored if name not in consumed]:
        yield f"the group repeats the work of {len(repeated)} transactions, such as {repeated[0]}"
    if skipped := [name for name in order if name in consumed and not any(kept[name])]:
        yield f"the group skips the work of {len(skipped)} transactions that are left out, such as {skipped[0]}"


def _of_group(history: History, claim: Claim, found: Found) -> Iterator[str]:
    offset, name = found.position
    if offset < 0:
        if any(commit.time_ms + COMMIT_GRACE_MS < claim.point_ms for commit in history.commits.values()):
            yield "the group has lost its offset"
        return

    commit = history.commits.get(name)
    if commit is None or offset > commit.offset:
        yield f"the group's offset {offset} ({name}) was never committed in this history"
        return

    for place, end in commit.ends.items():
        _, restored_end = found.bounds.get(place, (0, 0))
        if restored_end < end:
            yield f"the group skips work: its offset needs {place} up to {end}, which ends at {restored_end}"
