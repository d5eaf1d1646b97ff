"""Compares snapshots of the source and the destination. No code of Flotilla takes part."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from .names import LEDGER, ORDERS, PIPELINE
from .snapshot import Partition, Place, Position, Snapshot, Topic


@dataclass(frozen=True)
class Difference:
    # The name of a topic or a group.
    subject: str
    text: str

    def __str__(self) -> str:
        return f"{self.subject}: {self.text}"


def differences(source: Snapshot, destination: Snapshot) -> list[Difference]:
    """After a move, records and groups have the same offsets in both clusters."""
    found = list(_unpaired(source, destination))
    for (name, number), topic, original, copy in _pairs(source, destination):
        if (original.start, original.end) != (copy.start, copy.end):
            bounds = f"{original.start}..{original.end} at the source, and {copy.start}..{copy.end} at the destination"
            found.append(Difference(name, f"partition {number} has the offsets {bounds}"))

        if topic.is_compacted:
            unequal = _unequal(original.table(), copy.table())
        else:
            unequal = _unequal(original.records, copy.records)
        if unequal:
            found.append(Difference(name, f"partition {number} differs in {len(unequal)} records: {unequal[:3]}"))

    for group, place, original, copy in _positions(source, destination):
        if original != copy:
            found.append(Difference(group, f"{place}: {original} at the source, and {copy} at the destination"))
    return found


def differences_after_copy_back(source: Snapshot, destination: Snapshot) -> list[Difference]:
    """Offsets may differ, but each record is there once and in order, and each group has the same records left."""
    found = list(_unpaired(source, destination))
    for (name, number), topic, returned, written in _pairs(source, destination):
        unequal = _unequal(_without_offsets(topic, returned), _without_offsets(topic, written))
        if unequal:
            found.append(Difference(name, f"partition {number} differs in {len(unequal)} records: {unequal[:3]}"))

    for group, place, returned, committed in _positions(source, destination):
        left = _records_left(source, place, returned)
        expected = _records_left(destination, place, committed)
        if left != expected:
            found.append(Difference(group, f"{place}: {left} records are left at the source instead of {expected}"))
    return found


def skipped_work(cluster: Snapshot) -> list[str]:
    """The orders that the pipeline will not read again, although the ledger lacks their results."""
    position = cluster.groups[PIPELINE].get((ORDERS, 0), Position(0)).offset
    orders = cluster.partition((ORDERS, 0))
    if position > orders.end:
        return [f"the pipeline is at offset {position}, beyond the end of its input at {orders.end}"]

    booked = _bookings(cluster)
    skipped = [offset for offset, order in orders.records.items() if offset < position and not booked[order.value]]
    return [f"{len(skipped)} orders before offset {position} have no result: {skipped[:3]}"] if skipped else []


def unconsumed_work(cluster: Snapshot) -> list[str]:
    """The orders that the pipeline will read again, although the ledger has their results."""
    position = cluster.groups[PIPELINE].get((ORDERS, 0), Position(0)).offset
    booked = _bookings(cluster)
    orders = cluster.partition((ORDERS, 0)).records
    again = [offset for offset, order in orders.items() if offset >= position and booked[order.value]]
    return [f"{len(again)} orders from offset {position} on have a result: {again[:3]}"] if again else []


def repeated_work(cluster: Snapshot) -> list[str]:
    return [f"{order!r} is booked {count} times" for order, count in _bookings(cluster).items() if count > 1]


def _bookings(cluster: Snapshot) -> Counter[bytes | None]:
    return Counter(record.value for it in cluster.topics[LEDGER].partitions for record in it.records.values())


def _unpaired(source: Snapshot, destination: Snapshot) -> Iterator[Difference]:
    """The topics that one cluster lacks, or that have different numbers of partitions."""
    counts = [{name: len(it.partitions) for name, it in side.topics.items()} for side in (source, destination)]
    for name in _unequal(*counts):
        text = f"{counts[0].get(name, 0)} partitions at the source, and {counts[1].get(name, 0)} at the destination"
        yield Difference(name, text)


def _pairs(source: Snapshot, destination: Snapshot) -> Iterator[tuple[Place, Topic, Partition, Partition]]:
    for name in sorted(source.topics.keys() & destination.topics.keys()):
        topic = source.topics[name]
        for number, pair in enumerate(zip(topic.partitions, destination.topics[name].partitions, strict=False)):
            yield (name, number), topic, *pair


def _positions(
    source: Snapshot, destination: Snapshot
) -> Iterator[tuple[str, Place, Position | None, Position | None]]:
    for group in sorted(source.groups.keys() | destination.groups.keys()):
        at_source = source.groups.get(group, {})
        at_destination = destination.groups.get(group, {})
        for place in sorted(at_source.keys() | at_destination.keys()):
            yield group, place, at_source.get(place), at_destination.get(place)


def _unequal(one: Mapping[Any, Any], other: Mapping[Any, Any]) -> list[Any]:
    return sorted(key for key in one.keys() | other.keys() if one.get(key) != other.get(key))


def _without_offsets(topic: Topic, partition: Partition) -> Mapping[Any, Any]:
    if topic.is_compacted:
        return {key: record for key, (_, record) in partition.table().items()}
    return dict(enumerate(partition.records.values()))


def _records_left(cluster: Snapshot, place: Place, position: Position | None) -> int | None:
    """None if the group has no position, or one that would skip future records."""
    if position is None or position.offset > cluster.partition(place).end:
        return None
    return len(cluster.partition(place).records_from(position.offset))
