"""Which records ShareFetch acquires, what each acknowledgement does, and dead letters."""

from ..batches import T, batch
from ..script import Script
from .group_configs import DEAD_LETTERS, RESET, TAKES_DEAD_LETTERS
from .members import ACCEPT, GAP, REJECT, RELEASE, RENEW, Worker, configure
from .requests import delete_records, fetch, list_offsets, produce
from .share_sessions import NO_LIMITS
from .transactional import Producer, protocols

BY_RECORDS = {"since": 2, "ShareAcquireMode": 1}


def write(s: Script, topic: str, *sizes: int) -> None:
    """Produces a batch of each size."""
    for size in sizes:
        s.call("Produce", **produce(topic, batch([T] * size)))


def wait_for_end(s: Script, topic: str, offset: int) -> None:
    s.wait("ListOffsets", lambda found: found["Topics"][0]["Partitions"][0]["Offset"] >= offset, **list_offsets(topic))


def acknowledgements(s: Script) -> None:
    ann = Worker.of_new_queue(s, "jobs")
    bob = Worker(s, "jobs", "jobs", "bob").start()
    write(s, "jobs", 8)
    ann.fetch("a batch", hiding=["*.Content[*"])
    bob.fetch_nothing("all records are locked")
    bob.acknowledge("the lock of another member", (0, 0, ACCEPT))
    bob.fetch_nothing("acknowledging the lock of another member", (0, 0, ACCEPT))
    for title, batches in {
        "an offset after the end": [(20, 20, ACCEPT)],
        "a range that ends after the end": [(7, 20, ACCEPT)],
        "a negative offset": [(-1, -1, ACCEPT)],
        "a reversed range": [(1, 0, ACCEPT)],
        "overlapping ranges": [(0, 2, ACCEPT), (1, 3, ACCEPT)],
        "descending ranges": [(2, 2, ACCEPT), (0, 0, ACCEPT)],
        "no type": [(0, 0)],
        "too few types": [(0, 2, ACCEPT, ACCEPT)],
        "an unknown type": [(0, 0, 5)],
        "a negative type": [(0, 0, -1)],
        "a renewal without its flag": [(0, 0, RENEW)],
    }.items():
        ann.acknowledge(title, *batches)
    ann.fetch_nothing("a reversed range", (1, 0, ACCEPT))
    ann.acknowledge("each type", (0, 3, ACCEPT, RELEASE, REJECT, GAP))
    bob.fetch("a released record")
    ann.acknowledge("a record before the start offset", (0, 0, ACCEPT))
    bob.acknowledge("the record of another member before the start offset", (0, 0, ACCEPT))
    ann.acknowledge("a rejected record", (2, 2, ACCEPT))
    ann.acknowledge("an accepted record", (4, 4, ACCEPT))
    ann.acknowledge("an accepted record again", (4, 4, ACCEPT))
    ann.acknowledge("releasing an accepted record", (4, 4, RELEASE))
    ann.acknowledge("a lost lock and a held one", (1, 1, ACCEPT), (5, 5, ACCEPT))
    ann.acknowledge("a held lock and an unknown record", (5, 5, ACCEPT), (20, 20, ACCEPT))
    ann.acknowledge("a renewal", (5, 5, RENEW), since=2, IsRenewAck=True)
    ann.acknowledge("a renewal of a lost lock", (1, 1, RENEW), since=2, IsRenewAck=True)
    write(s, "jobs", 1)
    ann.fetch("a renewal", (5, 6, RENEW), since=2, IsRenewAck=True, **NO_LIMITS)
    bob.fetch("acknowledging and fetching", (1, 1, ACCEPT))
    ann.acknowledge("the locks of refused requests", (5, 7, RELEASE))
    bob.fetch("released records", (8, 8, ACCEPT))


def limits(s: Script) -> None:
    ann = Worker.of_new_queue(s, "portions")
    write(s, "portions", *[4] * (6 if s.highest else 4))
    batches = {"hiding": ["*.Content[*"]}
    ann.fetch("fewer records than a batch has", MaxRecords=1, **batches)
    ann.fetch("fewer bytes than a batch has", MaxBytes=1, **batches)
    ann.fetch("a batch size", MaxRecords=8, BatchSize=4, **batches)
    ann.fetch("a strict record limit", MaxRecords=1, **BY_RECORDS, **batches)
    ann.fetch("a strict record limit within the next batch", MaxRecords=5, **BY_RECORDS, **batches)
    write(s, "portions", 4, 4, 4, 4)
    ann.fetch_nothing("no records are wanted", MaxRecords=0, BatchSize=0)
    ann.fetch("a record limit within a later batch", MaxRecords=9)

    bob = Worker.of_new_queue(s, "crowded", {"share.partition.max.record.locks": "100"})
    write(s, "crowded", 50, 50, 50)
    bob.fetch("more records than locks")
    bob.fetch_nothing("all locks are taken")
    bob.fetch("acknowledging all locks but the first", (1, 99, ACCEPT), MaxWaitMs=500)


def deliveries(s: Script) -> None:
    configs = {"share.record.lock.duration.ms": "1000", "share.renew.acknowledge.enable": "false"}
    ann = Worker.of_new_queue(s, "retries", configs | {"share.delivery.count.limit": "2"})
    bob = Worker(s, "retries", "retries", "bob").start()
    write(s, "retries", 1)
    ann.fetch("a short lock")
    ann.acknowledge("renewals are disabled", (0, 0, RENEW), since=2, IsRenewAck=True)
    # Only the first lock may expire. The second lock must last until its release, also on a busy machine.
    configure(s, "retries", {"share.record.lock.duration.ms": "60000"})
    bob.fetch("an expired lock")
    ann.acknowledge("an expired lock", (0, 0, ACCEPT))
    bob.acknowledge("releasing the last delivery", (0, 0, RELEASE))
    bob.fetch_nothing("after the last delivery")

    cat = Worker.of_new_queue(s, "poison")
    write(s, "poison", 8)
    for count in range(1, 6):
        (topic,) = cat.fetch(f"delivery {count} of a batch")["Responses"]
        ranges = topic["Partitions"][0]["AcquiredRecords"]
        cat.acknowledge(None, *((found["FirstOffset"], found["LastOffset"], RELEASE) for found in ranges))


def starts(s: Script) -> None:
    s.create_topic("history")
    write(s, "history", 2, 2)
    ann = Worker(s, "latest", "history").join("history").wait_for(1)
    ann.fetch("the default start", MaxWaitMs=500)
    ann.describe_offsets("the default start")
    write(s, "history", 1)
    ann.fetch("after the default start")
    s.call("DeleteRecords", **delete_records("history", 1))
    for start in ("earliest", "by_duration:P2D"):
        configure(s, start, {RESET: start})
        bob = Worker(s, start, "history").join("history").wait_for(1)
        bob.fetch(f"the start {start}, within a batch")
    s.call("DeleteRecords", **delete_records("history", 3))
    bob.acknowledge("deleted and remaining records", (1, 4, RELEASE))
    bob.fetch_again("released records of which some are deleted")


def transactions(s: Script) -> None:
    producer = Producer(s, protocols(s)[-1], "shared-ledger").init()
    for committed in (False, True):
        producer.write()
        producer.end(committed)
    producer.write()
    for level in ("read_uncommitted", "read_committed"):
        configure(s, level, {RESET: "earliest", "share.isolation.level": level})
        ann = Worker(s, level, producer.topic).join(producer.topic).wait_for(1)
        ann.fetch(f"an abort, a commit and an open transaction with {level}")
    producer.end(False)


def dead_letters(s: Script) -> None:
    for name, copies in [("bare", "false"), ("copied", "true")]:
        letters = f"dlq.{name}"
        s.create_topic(letters, configs=TAKES_DEAD_LETTERS)
        configs = {DEAD_LETTERS: letters, "errors.deadletterqueue.copy.record.enable": copies}
        ann = Worker.of_new_queue(s, name, configs | {"share.delivery.count.limit": "2"})
        s.call("Produce", **produce(name, batch([T] * 3, headers=[(b"color", b"blue")])))
        ann.fetch(None)
        ann.acknowledge(f"a rejection with {name} dead letters", (0, 2, REJECT, GAP, RELEASE))
        wait_for_end(s, letters, 1)
        ann.fetch(None)
        ann.acknowledge(None, (2, 2, RELEASE))
        wait_for_end(s, letters, 2)
        s.ask("Fetch", f"{name} dead letters", only=["*.Content[*"], **fetch(s, letters))


def features(s: Script) -> None:
    """These do not depend on the version."""
    if s.highest:
        for scenario in (deliveries, starts, transactions, dead_letters):
            scenario(s)


SCENARIOS = [acknowledgements, limits, features]
