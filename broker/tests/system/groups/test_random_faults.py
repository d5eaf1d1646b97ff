"""A consumer group and two idempotent producers, while brokers and members fail in a random order.

One broker at a time is killed, paused or restarted. Each of the five members leaves, is killed, or freezes until the
group has given its partitions to others. The clients are of different families, but belong to one group.

`E2E_FAULTS_SECONDS=600` lasts that long, `E2E_SEED=N` repeats the choices of a run.
"""

import collections
import os
import random
import signal
import threading
import time

import pytest
from confluent_kafka import Consumer, KafkaException, TopicPartition

import text
import verify
from clients import KafkaPythonProducer, Member, PythonProducer, group_clients, read_all
from cluster import Cluster
from group_faults import FREEZE, lost_commits, take_turns
from until import until

TITLE = "a consumer group and idempotent producers through random faults"
LASTS = float(os.environ.get("E2E_FAULTS_SECONDS", "25"))
SECONDS = int(240 + 1.5 * LASTS)
TOPIC, PARTITIONS = "lines", 12
GROUP, MEMBERS = "readers", 5
LINES_PER_SECOND = 300  # for each producer


def play(stage, report):
    seed = int(os.environ.get("E2E_SEED", random.randrange(2**32)))
    print(f"E2E_SEED={seed}", flush=True)
    if "java" not in group_clients():
        report.skip("the Java client, because java or mvn is missing")
    cluster = Cluster(stage).start().wait_ready()
    cluster.create_topic(TOPIC, PARTITIONS)
    cluster.wait_led(TOPIC, PARTITIONS)
    producers = [
        kind(cluster.bootstrap, TOPIC, text.numbered(name, int(LASTS * LINES_PER_SECOND)), LINES_PER_SECOND)
        for name, kind in (("librdkafka", PythonProducer), ("kafka-python", KafkaPythonProducer))
    ]
    offsets = CommittedOffsets(cluster.bootstrap)
    places = [Place(stage, cluster, number, random.Random(f"{seed}/member {number}")) for number in range(MEMBERS)]
    for thread in (*producers, offsets):
        thread.start()

    happened = collections.Counter()
    end = time.monotonic() + LASTS
    take_turns(
        break_brokers(cluster.brokers, random.Random(f"{seed}/brokers"), end, happened),
        *(place.change_members(end, happened) for place in places),
    )
    report.note("what happened", ", ".join(f"{count} {what}" for what, count in sorted(happened.items())))
    for producer in producers:
        producer.finish(within=200)
    read = until(
        "the partitions have leaders and can be read",
        lambda: read_all(cluster.bootstrap, TOPIC, PARTITIONS),
        60,
        ignoring=(KafkaException,),
    )
    check_producers(report, producers, read)
    ends = {partition: len(records) for partition, records in read.items() if records}
    until("the group has committed everything", lambda: offsets.newest == ends, 120)
    offsets.stop()
    members = [member for place in places for member in place.members]
    check_group(report, members, offsets, read)


def break_brokers(brokers, chance, end, happened):
    while time.monotonic() < end:
        yield chance.uniform(0, 2)
        broker = brokers[chance.choice(sorted(brokers))]
        fault = chance.choice(("killed", "paused", "restarted"))
        happened[f"brokers {fault}"] += 1
        if fault == "paused":
            broker.pause()
            yield chance.uniform(0, 8)
            broker.resume()
            continue
        broker.signal(signal.SIGKILL if fault == "killed" else signal.SIGTERM)
        while broker.alive:
            yield 0.02
        yield chance.uniform(0, 3)
        broker.start()


class Place:
    """One place in the group, with one member after the other."""

    def __init__(self, stage, cluster, number, chance):
        self.stage, self.cluster, self.number, self.chance = stage, cluster, number, chance
        self.members = []
        self.join()

    def join(self):
        clients = group_clients()
        # Each family has a member from the beginning.
        client = self.chance.choice(clients) if self.members else clients[self.number % len(clients)]
        name = f"member-{self.number}-{len(self.members)}-{client}"
        self.members.append(Member(self.stage, self.cluster.bootstrap, client, GROUP, TOPIC, name))

    def change_members(self, end, happened):
        chance = self.chance
        yield chance.uniform(5, 20)
        while time.monotonic() < end:
            process = self.members[-1].process
            event = chance.choice(("frozen", "killed", "left"))
            happened[f"members {event}"] += 1
            # Some clients end when no broker answers their first request.
            if event == "frozen" and process.alive:
                process.pause()
                yield chance.uniform(*FREEZE)
                process.resume()
            else:
                process.signal(signal.SIGKILL if event == "killed" else signal.SIGTERM)
                # A member that leaves may first wait for an answer to its last commit.
                yield chance.uniform(0, 5)
                self.join()
            yield chance.uniform(5, 20)


class CommittedOffsets(threading.Thread):
    """Asks for the committed offsets of the group, again and again, and notes those that are behind an earlier answer."""

    def __init__(self, bootstrap):
        super().__init__(name="committed-offsets", daemon=True)
        self.client = Consumer({"bootstrap.servers": bootstrap, "group.id": GROUP, "log_level": 0})
        self.newest = {}
        self.answers = 0
        self.went_back = []
        self.enough = threading.Event()

    def run(self):
        partitions = [TopicPartition(TOPIC, partition) for partition in range(PARTITIONS)]
        asked_before = time.monotonic()
        while not self.enough.wait(0.1):
            asked = time.monotonic()
            try:
                answer = self.client.committed(partitions, timeout=10)
            except KafkaException:
                continue
            if any(found.error for found in answer):
                continue
            self.answers += 1
            found = {found.partition: found.offset for found in answer if found.offset >= 0}
            self.went_back += [
                (partition, before, found.get(partition), asked_before)
                for partition, before in self.newest.items()
                if found.get(partition, -1) < before
            ]
            self.newest, asked_before = found, asked

    def stop(self):
        self.enough.set()
        self.join()


def check_producers(report, producers, read):
    failed = [failure for producer in producers for failure in producer.failed]
    report.check("the producers got an answer for each line", not failed, f"{len(failed)} failed: {failed[:3]}")
    acknowledged = [(ack.partition, ack.offset, ack.line) for producer in producers for ack in producer.acknowledged]
    # librdkafka can conclude from a later success that a lost answer was positive, but then it does not know the offset.
    with_offset = [ack for ack in acknowledged if ack[1] is not None and ack[1] >= 0]
    report.check_none(
        f"each of {len(acknowledged)} acknowledged lines is there once, in order",
        verify.problems(
            read,
            with_offset,
            complete=[line for _, _, line in acknowledged],
            sent=[line for producer in producers for line in producer.lines],
        ),
    )


def check_group(report, members, offsets, read):
    notes = {member.process.name: member.read_notes() for member in members}
    seen = {tuple(place) for own in notes.values() for note in own for place in note.get("read", [])}
    unread = [(partition, offset) for partition, lines in read.items() for offset, _ in lines]
    unread = [place for place in unread if place not in seen]
    report.check("the group has read every record", not unread, f"{len(unread)} unread: {unread[:5]}")
    report.check_none(f"in {offsets.answers} answers no commit was lost", list(lost_commits(offsets.went_back, notes.values())))
    report.note("offsets that a member with an old position has put back", str(len(offsets.went_back)))
    owners, twice = {}, []
    for name, own in notes.items():
        for note in own:
            # A member that has lost its session meanwhile has no generation.
            if note.get("generation", -1) < 0:
                continue
            for partition in note["assigned"]:
                owner = owners.setdefault((note["generation"], partition), name)
                if owner != name:
                    twice.append(f"partition {partition} in generation {note['generation']}: {owner} and {name}")
    generations = len({generation for generation, _ in owners})
    report.check_none(f"in {generations} generations no partition had two members", twice)


@pytest.mark.timeout(SECONDS)
def test_a_group_and_idempotent_producers_survive_random_faults(stage, report):
    play(stage, report)
