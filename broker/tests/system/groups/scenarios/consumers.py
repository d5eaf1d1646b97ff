"""Scenarios for consumers with `group.protocol=consumer`. Each uses one name for its group and its topic."""

import itertools

from clients import PythonProducer
from report import Report

from .admin import WITHIN, Admin
from .libraries import Library, Member

PARTITIONS, BATCH = 6, 10


class Group:
    def __init__(self, admin: Admin, library: Library, purpose: str) -> None:
        self.admin, self.library, self.name = admin, library, f"{purpose}-{library.label}"
        self.written = 0
        admin.create_topic(self.name, PARTITIONS)

    def join(self, name: str, protocol: str = "consumer", topic: str = "", **options: str) -> Member:
        return Member(self.library, "consume", self.name, name, topic or self.name, protocol=protocol, **options)

    def owners(self) -> tuple[dict[str, str], list[str]]:
        """The member that has each partition, and each time that a member got or read one of another."""
        owners: dict[str, str] = {}
        conflicts = []
        for member, kind, words in self.library.events(f"{self.name}/"):
            for partition in (":".join(word.split(":")[:2]) for word in words):
                if kind in ("assigned", "read") and owners.get(partition, member) != member:
                    conflicts.append(f"{member} has {kind} {partition}, which {owners[partition]} owns")
                if kind == "assigned":
                    owners[partition] = member
                elif kind == "revoked" and owners.get(partition) == member:
                    del owners[partition]
        return owners, conflicts

    def partitions(self, member: Member) -> list[str]:
        return sorted(partition for partition, owner in self.owners()[0].items() if owner == member.name)

    def wait_shared(self, *members: Member, partitions: int = PARTITIONS) -> None:
        self.admin.wait(
            f"{len(members)} members of {self.name} share {partitions} partitions",
            lambda: all(len(self.partitions(member)) == partitions // len(members) for member in members),
        )

    def pass_records(self, topic: str = "") -> None:
        """Writes to each partition, and waits until the group has committed it all."""
        self.admin.write(topic or self.name, ["record"] * BATCH, PARTITIONS)
        self.written += BATCH * PARTITIONS
        self._wait_committed()

    def stream(self) -> PythonProducer:
        producer = PythonProducer(self.admin.bootstrap, self.name, map(str, itertools.count()), 50)
        producer.start()
        return producer

    def finish(self, producer: PythonProducer) -> None:
        producer.stop()
        producer.finish(WITHIN)
        assert not producer.failed, producer.failed[:3]
        self.written += len(producer.acknowledged)
        self.pass_records()

    def describe(self) -> dict:
        return self.admin.about(self.name, "ConsumerGroupDescribe", 1, GroupIds=[self.name])

    def check(self, report: Report, law: str, once: bool = True) -> None:
        """Checks that all was read, and that no partition had two owners."""
        read = self.library.words(f"{self.name}/", "read")
        problems = self.owners()[1]
        if len(set(read)) != self.written or once and len(read) != self.written:
            problems.append(f"{self.written} records, {len(read)} reads of {len(set(read))} of them")
        report.check_none(f"{self.library.name}: {law}", problems)

    def _wait_committed(self) -> None:
        self.admin.wait(f"{self.name} commits all records", lambda: self.admin.committed(self.name) == self.written)


def sharing(report: Report, admin: Admin, library: Library) -> None:
    for assignor, options in {"uniform": {}, "range": {"assignor": "range"}}.items():
        group = Group(admin, library, assignor)
        ann = group.join("ann", **options)
        group.pass_records()
        bob = group.join("bob", **options)
        group.wait_shared(ann, bob)
        group.pass_records()
        described, revoked = group.describe(), ann.words("revoked")
        report.check(
            f"{library.name}: with {assignor}, the first member gives up only what the second gets",
            described["AssignorName"] == assignor and sorted(revoked) == group.partitions(bob),
            f"{described['AssignorName']}: {revoked}",
        )
        ann.leave()
        group.wait_shared(bob)
        group.pass_records()
        bob.leave()
        group.check(report, f"with {assignor}, members join and leave, and read each record once")


def pattern(report: Report, admin: Admin, library: Library) -> None:
    group = Group(admin, library, "pattern")
    ann = group.join("ann", topic=f"^{group.name}(-[0-9]+)?$")
    group.pass_records()
    admin.create_topic(f"{group.name}-other")
    admin.write(f"{group.name}-other", ["record"])
    admin.create_topic(f"{group.name}-2", PARTITIONS)
    group.pass_records(f"{group.name}-2")
    group.wait_shared(ann, partitions=2 * PARTITIONS)
    regex = group.describe()["Members"][0]["SubscribedTopicRegex"]
    report.check(f"{library.name}: the broker resolves a pattern", regex, regex)
    ann.leave()
    group.check(report, "a pattern gets a new topic that matches, and no other")


def static_member(report: Report, admin: Admin, library: Library) -> None:
    group = Group(admin, library, "static")
    ann, bob = group.join("ann", instance="one"), group.join("bob", instance="two")
    group.wait_shared(ann, bob)
    group.pass_records()
    before = group.partitions(bob), ann.words("assigned"), ann.words("revoked")
    bob.leave()
    bob = group.join("bob-again", instance="two")
    group.pass_records()
    after = group.partitions(bob), ann.words("assigned"), ann.words("revoked")
    report.check(f"{library.name}: a static member restarts, and no partition moves", before == after, str(after[0]))
    for member in (ann, bob):
        member.leave()
    group.check(report, "and goes on where it was")


def empty_group(report: Report, admin: Admin, library: Library) -> None:
    group = Group(admin, library, "empty")
    protocols, found = ["classic", "consumer", "classic"], []
    for number, protocol in enumerate(protocols):
        member = group.join(str(number), protocol)
        group.pass_records()
        found.append(admin.group_type(group.name))
        member.leave()
    report.check(f"{library.name}: an empty group changes its protocol", found == protocols, str(found))
    group.check(report, "and keeps its offsets")


def migration(report: Report, admin: Admin, library: Library) -> None:
    """Replaces one member after the other, while records flow."""
    group = Group(admin, library, "migration")
    members = [group.join(name, "classic") for name in ("ann", "bob")]
    group.wait_shared(*members)
    producer = group.stream()
    kinds = []
    for number, protocol in enumerate(["consumer", "consumer", "classic", "classic"]):
        members.append(group.join(str(number), protocol))
        group.wait_shared(*members)
        admin.wait("the new member reads", lambda: members[-1].words("read"))
        kinds.append(sorted(member["MemberType"] for member in group.describe()["Members"]))
        members.pop(0).leave()
        group.wait_shared(*members)
    group.finish(producer)
    for member in members:
        member.leave()
    expected = [[0, 0, 1], [0, 1, 1], [0, 1, 1], [0, 0, 1]]
    report.check(f"{library.name}: members of both protocols share a group", kinds == expected, str(kinds))
    group.check(report, "a running classic group migrates and goes back, and loses no record", once=False)


def coordinator_killed(report: Report, admin: Admin, library: Library) -> None:
    group = Group(admin, library, "killed")
    members = [group.join(name) for name in ("ann", "bob")]
    group.wait_shared(*members)
    group.pass_records()
    before = [member.words("revoked") for member in members]
    producer = group.stream()
    victim = admin.wait("a coordinator", lambda: admin.coordinator(group.name))
    admin.cluster.brokers[victim].kill()
    group.finish(producer)
    after = [member.words("revoked") for member in members]
    report.check(f"{library.name}: no partition moves when the coordinator dies", before == after, str(after))
    members.append(group.join("cat"))
    group.wait_shared(*members)
    group.pass_records()
    for member in members:
        member.leave()
    group.check(report, "the next coordinator admits a member, and no record is lost", once=False)
    admin.restart(victim)


SCENARIOS = [sharing, pattern, static_member, empty_group, migration, coordinator_killed]
