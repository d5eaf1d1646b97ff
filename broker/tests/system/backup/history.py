"""What the clients have written to one cluster. A rollback, a clone and a restore each continue a copy of a history."""

from dataclasses import dataclass, field, replace

from recovery.contents import Pair, Partition
from system.applications.journal import Journal

# A topic and the number of a partition.
Place = tuple[str, int]


@dataclass(frozen=True)
class Write:
    """A committed record. `acknowledged_ms` is None if the producer has not learnt the outcome of its transaction."""

    pair: Pair
    acknowledged_ms: int | None
    # The name of the record's transaction in `History.commits`.
    transaction: str | None = None


@dataclass(frozen=True)
class Topic:
    created_ms: int
    partitions: int
    is_compacted: bool = False


@dataclass(frozen=True)
class Deletion:
    """A trim or a retention has moved the start of a partition, at some moment between the two times."""

    place: Place
    start: int
    begun_ms: int
    ended_ms: int


@dataclass(frozen=True)
class Commit:
    """The offset that a transaction has committed for a group, and the ends that its input and output had then."""

    offset: int
    ends: dict[Place, int]
    time_ms: int


@dataclass
class History:
    cluster: str = ""
    # The timelines that this history has written, the current one last.
    timelines: list[str] = field(default_factory=list)
    topics: dict[str, Topic] = field(default_factory=dict)
    # The names of the topics that restores have created with --as.
    copies: set[str] = field(default_factory=set)
    writes: dict[Place, dict[int, Write]] = field(default_factory=dict)
    deletions: list[Deletion] = field(default_factory=list)
    # By the metadata of the commit, which is unique across all histories.
    commits: dict[str, Commit] = field(default_factory=dict)
    # The latest recovery point that the status has shown.
    promised_ms: int = 0
    journal: Journal = field(default_factory=Journal)

    def add_topic(self, name: str, topic: Topic) -> None:
        self.topics[name] = topic
        for number in range(topic.partitions):
            self.writes[name, number] = {}

    def snapshot(self) -> "History":
        return replace(
            self,
            timelines=list(self.timelines),
            topics=dict(self.topics),
            copies=set(self.copies),
            writes={place: dict(writes) for place, writes in self.writes.items()},
            deletions=list(self.deletions),
            commits=dict(self.commits),
            journal=self.journal.snapshot(),
        )

    def fork(self, ends: dict[Place, int]) -> "History":
        """The history of a cluster that continues from these end offsets, and lacks all other topics."""
        child = self.snapshot()
        child.timelines = []
        child.promised_ms = 0
        child.journal = self.journal.fork(self.promised_ms)
        child.topics = {name: topic for name, topic in self.topics.items() if (name, 0) in ends}
        child.writes = {
            place: {offset: write for offset, write in self.writes[place].items() if offset < end}
            for place, end in ends.items()
        }
        child.commits = {
            name: commit
            for name, commit in self.commits.items()
            if all(end <= ends[place] for place, end in commit.ends.items())
        }
        return child

    def restored(self, cluster: str, partitions: dict[Place, Partition], time_ms: int) -> "History":
        """The history of a new cluster that has received these partitions from a restore, which ended at `time_ms`."""
        child = self.fork({place: partition.end for place, partition in partitions.items()})
        child._forget({name for name, kept in self.kept_records(partitions).items() if not all(kept)})
        child.cluster = cluster
        child.topics = {name: replace(topic, created_ms=time_ms) for name, topic in child.topics.items()}
        child.deletions = [Deletion(place, partition.start, 0, 0) for place, partition in partitions.items()]
        child.commits = {name: replace(commit, time_ms=time_ms) for name, commit in child.commits.items()}
        for writes in child.writes.values():
            for offset, write in writes.items():
                writes[offset] = replace(write, acknowledged_ms=write.acknowledged_ms and time_ms)
        return child

    def kept_records(self, partitions: dict[Place, Partition]) -> dict[str, list[bool]]:
        """For each transaction, whether the partitions contain each of its records that was not deleted."""
        kept: dict[str, list[bool]] = {}
        for place, partition in partitions.items():
            for offset, write in self.writes.get(place, {}).items():
                if write.transaction and offset >= partition.start:
                    kept.setdefault(write.transaction, []).append(offset in partition.records)
        return kept

    def _forget(self, transactions: set[str]) -> None:
        self.commits = {name: commit for name, commit in self.commits.items() if name not in transactions}
        for place, writes in self.writes.items():
            self.writes[place] = {at: write for at, write in writes.items() if write.transaction not in transactions}
