"""Consumer groups with unmodified clients: librdkafka (confluent-kafka and kcat), kafka-python and, if
this machine has Java, Apache Kafka's own.

Members come, leave and are killed, and so is the broker that coordinates the group. Each member is a process of its own,
so that SIGKILL ends it without a goodbye. It notes what it has read and committed (see member.py).
"""

import json

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from kafka import KafkaConsumer

import text
from clients import Member, PythonProducer, group_clients
from cluster import Cluster
from stage import binary, run
from until import until

TITLE = "consumer groups: rebalances, killed members, killed coordinators"
SECONDS = 300
TOPIC, PARTITIONS = "lines", 6
LINES_PER_SECOND = 300
NOT_NOW = (KafkaException, TimeoutError)


def play(stage, report):
    cluster = Cluster(stage).start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    lines = text.numbered("client", SECONDS * LINES_PER_SECOND)
    producer = PythonProducer(cluster.bootstrap, TOPIC, lines, LINES_PER_SECOND)
    producer.start()
    clients = group_clients()
    if "java" not in clients:
        report.skip("the Java client, because java or mvn is missing")
    groups = [_Group(stage, report, cluster, client) for client in clients]
    for group in groups:
        group.share_and_lose_a_member()
    for group in groups:
        group.lose_the_coordinator()
    producer.stop()
    producer.finish(within=200)
    sent = {(ack.partition, ack.offset) for ack in producer.acknowledged}
    report.check("the producer got an answer for each line", not producer.failed, str(producer.failed[:3]))
    for group in groups:
        group.finish(sent)
    _commands(report, cluster, [group.name for group in groups], len(sent))
    _others(report, cluster, len(sent))


class _Group:
    def __init__(self, stage, report, cluster, client):
        self.stage, self.report, self.cluster, self.client = stage, report, cluster, client
        self.name = f"by-{client}"
        self.members = []

    def join(self):
        name = f"{self.client}-{len(self.members) + 1}"
        self.members.append(Member(self.stage, self.cluster.bootstrap, self.client, self.name, TOPIC, name))

    def wait_shared(self, what, members):
        """Waits until these members have all partitions, and each one some, and then until all of them commit."""

        def shared():
            parts = [member.assigned for member in members]
            return all(parts) and sum(map(len, parts)) == PARTITIONS == len(set().union(*parts))

        until(f"{self.name}: {what}", shared, 60)
        before = [member.commits for member in members]
        until(
            f"{self.name}: all members commit, after: {what}",
            lambda: all(member.commits > count for member, count in zip(members, before)),
            60,
        )
        self.report.note("seen", f"{self.client}: {what}")

    def share_and_lose_a_member(self):
        self.join()
        self.wait_shared("one member reads all partitions", self.members)
        self.join()
        self.wait_shared("two members share the partitions", self.members)
        self.members[0].process.kill()
        self.wait_shared("when one is killed, the other takes over", self.members[1:])
        self.join()
        self.wait_shared("a third one joins", self.members[1:])

    def coordinator(self):
        """The broker that coordinates the group. If it has just died, this client waits for it until the timeout."""
        admin = AdminClient({"bootstrap.servers": self.cluster.bootstrap, "log_level": 0})
        described = admin.describe_consumer_groups([self.name], request_timeout=5)[self.name]
        return described.result(10).coordinator.id

    def lose_the_coordinator(self):
        living = self.members[1:]
        before = [member.rebalances for member in living]
        first = until(f"{self.name} has a coordinator", self.coordinator, 60, ignoring=NOT_NOW)
        self.cluster.brokers[first].kill()
        until(
            f"{self.name} has another coordinator",
            lambda: self.coordinator() != first,
            60,
            ignoring=NOT_NOW,
        )
        self.wait_shared("the members go on when their coordinator is killed", living)
        after = [member.rebalances for member in living]
        self.report.check(
            f"{self.client}: the new coordinator continues the group without a rebalance",
            after == before,
            f"assignments per member: {before}, then {after}",
        )
        self.cluster.brokers[first].start()
        self.cluster.wait_led(TOPIC, PARTITIONS)

    def finish(self, sent):
        """Every record was read, and the group never went back behind a commit."""
        living = self.members[1:]
        ends = _newest((partition, offset + 1) for partition, offset in sent)

        def committed():
            notes = [note for member in living for note in member.read_notes()]
            return _newest(place for note in notes for place in note.get("committed", []))

        until(f"{self.name}: everything is committed", lambda: committed() == ends, 60)
        notes = [note for member in self.members for note in member.read_notes()]
        read = {(partition, offset) for note in notes for partition, offset in note.get("read", [])}
        self.report.check(f"{self.client}: each record was read", read == sent, f"{len(sent - read)} are missing")
        self.report.check_none(f"{self.client}: no commit was lost", _went_back(notes))
        for member in living:
            member.process.signal(15)
            member.process.child.wait(30)


def _newest(places):
    """The highest offset of each partition."""
    newest = {}
    for partition, offset in places:
        newest[partition] = max(offset, newest.get(partition, 0))
    return newest


def _went_back(notes):
    """A member that gets a partition must continue at the newest commit, or at a later one."""
    problems, newest = [], {}
    for note in sorted(notes, key=lambda note: note["at"]):
        for partition, offset in note.get("begins", []):
            if offset < newest.get(partition, 0):
                problems.append(f"partition {partition} began at {offset} after a commit of {newest[partition]}")
        for partition, offset in note.get("committed", []):
            newest[partition] = max(offset, newest.get(partition, 0))
    return problems


def _commands(report, cluster, names, lines):
    def group(*words):
        done = run([binary("broker"), "group", *words, "--bootstrap", cluster.bootstrap, "--json"], within=60)
        return json.loads(done.stdout) if done.returncode == 0 else done.stderr

    def states():
        listed = group("list")
        return isinstance(listed, list) and {entry["group"]: entry["state"] for entry in listed}

    # A member that is stopped in the middle of a rebalance may not say goodbye. Then its session has to end first.
    until("no group has a member", lambda: states() == dict.fromkeys(names, "Empty"), 90)
    report.note("seen", "`broker group list` shows all groups, without members")
    described = group("describe", "by-librdkafka")
    report.check(
        "`broker group describe` shows that nothing is left to read",
        described["lag"] == 0 and sum(part["committed"] for part in described["partitions"]) == lines,
        str(described),
    )
    # The command used to ask each leader once, so it failed whenever the managers moved one.
    leader = cluster.brokers[cluster.wait_led(TOPIC, PARTITIONS)[0]]
    leader.kill()
    reset = group("reset-offsets", "by-librdkafka", "--to", "earliest")
    report.check("`broker group reset-offsets` waits for the next leader", isinstance(reset, dict), str(reset))
    described = group("describe", "by-librdkafka")
    report.check("after `reset-offsets --to earliest` everything is left", described["lag"] == lines, str(described))
    group("delete", "by-kafka-python", "--yes")
    leader.start()
    left = until("all coordinators answer", states, 60)
    report.check("`broker group delete` deletes a group", left.keys() == {*names} - {"by-kafka-python"}, str(left))


def _others(report, cluster, lines):
    read = run(
        ["kcat", "-b", cluster.bootstrap, "-G", "by-librdkafka", "-q", "-e", TOPIC], within=120, check=True
    )
    report.check(
        "kcat -G continues where the operator has reset the group",
        len(read.stdout.splitlines()) == lines,
        f"{len(read.stdout.splitlines())} lines",
    )
    refused = run(["kcat", "-b", cluster.bootstrap, "-P", "-t", "__consumer_offsets", __file__], within=60)
    report.check("clients cannot write to __consumer_offsets", refused.returncode != 0, refused.stderr[-200:])
    topics = KafkaConsumer(bootstrap_servers=cluster.bootstrap.split(",")).topics()
    report.check("kafka-python hides the internal topic", topics == {TOPIC}, str(topics))


@pytest.mark.timeout(SECONDS)
def test_groups_rebalance_after_killed_members_and_coordinators(stage, report):
    play(stage, report)
