"""What clients find in a cluster at one moment."""

from dataclasses import dataclass, field
from typing import NamedTuple

# A topic and the number of one of its partitions.
Place = tuple[str, int]


class Record(NamedTuple):
    # The type of the timestamp, and its value.
    timestamp: tuple[int, int]
    key: bytes | None
    value: bytes | None
    headers: list[tuple[str, bytes | None]] | None


class Position(NamedTuple):
    """The committed offset of a consumer group, or the start offset of a share group."""

    offset: int
    metadata: str = ""


@dataclass
class Partition:
    start: int
    end: int
    # The committed records, in the order of their offsets.
    records: dict[int, Record] = field(default_factory=dict)

    def table(self) -> dict[bytes | None, tuple[int, Record]]:
        """The last record of each key that is not deleted, with its offset."""
        last = {record.key: (offset, record) for offset, record in self.records.items()}
        return {key: entry for key, entry in last.items() if entry[1].value is not None}

    def records_from(self, first: int) -> list[Record]:
        return [record for offset, record in self.records.items() if offset >= first]


@dataclass
class Topic:
    partitions: list[Partition]
    is_compacted: bool = False


@dataclass
class Snapshot:
    topics: dict[str, Topic]
    # Consumer groups and share groups.
    groups: dict[str, dict[Place, Position]]

    def partition(self, place: Place) -> Partition:
        return self.topics[place[0]].partitions[place[1]]

    def only(self, topic: str) -> "Snapshot":
        """One topic, and the positions of the groups in that topic."""
        topics = {name: found for name, found in self.topics.items() if name == topic}
        groups = {
            group: {place: position for place, position in positions.items() if place[0] == topic}
            for group, positions in self.groups.items()
        }
        return Snapshot(topics, groups)
