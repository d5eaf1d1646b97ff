"""Scenarios for share consumers. Each has a topic with one partition, and a group of the same name."""

import itertools
import time

from confluent_kafka import Producer

import compacted
from clients import PythonProducer
from report import Report

from .admin import WITHIN, Admin
from .libraries import Library, Member

LOCK = "share.record.lock.duration.ms"
# How each library names INVALID_RECORD_STATE.
LOST_LOCK = {"Java": "InvalidRecordStateException", "librdkafka": "INVALID_RECORD_STATE"}


class Queue:
    def __init__(
        self, admin: Admin, library: Library, purpose: str, configs: dict[str, str] | None = None, topic: str = ""
    ) -> None:
        self.admin, self.library, self.name = admin, library, f"{purpose}-{library.label}"
        self.topic = topic or self.name
        self._workers: list[Member] = []
        if not topic:
            admin.create_topic(self.topic)
        admin.configure(self.name, {"share.auto.offset.reset": "earliest"} | (configs or {}))

    def join(self, name: str, **options: str) -> Member:
        self._workers.append(Member(self.library, "work", self.name, name, self.topic, **options))
        return self._workers[-1]

    def close(self) -> None:
        while self._workers:
            self._workers.pop().leave()

    def write(self, *jobs: str) -> None:
        self.admin.write(self.topic, jobs)

    def deliveries(self) -> dict[int, list[int]]:
        """For each offset, the delivery counts with which workers got it."""
        found: dict[int, list[int]] = {}
        for word in self.library.words(f"{self.name}/", "got"):
            offset, count = map(int, word.split(":"))
            found.setdefault(offset, []).append(count)
        return found

    def accepted(self) -> list[int]:
        words = self.library.words(f"{self.name}/", "confirmed")
        return sorted(int(word.removesuffix(":accept")) for word in words if word.endswith(":accept"))

    def wait_settled(self, end: int) -> None:
        """Waits until the start offset is `end`, and there is no lag."""

        def is_settled() -> bool:
            if (found := self.admin.progress(self.name, self.topic)) != (end, 0):
                raise ValueError(f"start offset and lag: {found}")
            return True

        self.admin.wait(f"{self.name} has settled {end} offsets", is_settled)

    def check(self, report: Report, law: str, found: object, expected: object) -> None:
        report.check(f"{self.library.name}: {law}", found == expected, "" if found == expected else str(found)[:600])


def acknowledgements(report: Report, admin: Admin, library: Library) -> None:
    letters = f"dlq.{library.label}"
    admin.create_topic(letters, configs={"errors.deadletterqueue.group.enable": "true"})
    configs = {"errors.deadletterqueue.topic.name": letters, "errors.deadletterqueue.copy.record.enable": "true"}
    queue = Queue(admin, library, "jobs", configs | {"share.delivery.count.limit": "3"})
    queue.write("accept", "retry", "reject", "release")
    ann = queue.join("ann")
    queue.wait_settled(4)
    queue.close()
    expected = {0: [1], 1: [1, 2], 2: [1], 3: [1, 2, 3]}
    queue.check(report, "accepts, releases and rejects, and counts deliveries", queue.deliveries(), expected)
    queue.check(report, "the broker confirms each acknowledgement", (queue.accepted(), ann.errors()), ([0, 1], ""))

    def as_in_kafka(headers: list) -> dict:
        our_own = ("__dlq.errors.topic.id", "__dlq.errors.identity")
        return {name: value for name, value in headers if name not in our_own}

    def letter(job: str, offset: int, count: int, why: str) -> tuple:
        headers = {"topic": queue.topic, "partition": 0, "offset": offset, "group": queue.name}
        headers |= {"delivery.count": count, "message": why}
        return "key", job, {f"__dlq.errors.{name}": str(value) for name, value in headers.items()}

    queue.check(
        report,
        "a rejected and an exhausted record become dead letters that say why",
        [(found.key, found.value, as_in_kafka(found.headers)) for found in compacted.read(admin.bootstrap, letters)],
        [
            letter("reject", 2, 1, "Offset rejected by client."),
            letter("release", 3, 3, "Offset delivery count exceeded the threshold."),
        ],
    )


def many_workers(report: Report, admin: Admin, library: Library) -> None:
    queue = Queue(admin, library, "crowd", {LOCK: "60000"})
    workers = [queue.join(str(number)) for number in range(4)]
    written = 0

    def all_are_busy() -> bool:
        nonlocal written
        queue.write("hold")
        written += 1
        return all(worker.words("got") for worker in workers)

    admin.wait("four workers hold records of one partition", all_are_busy)
    for worker in workers:
        worker.resume()
    for _ in range(20):
        queue.write(*["accept"] * 50)
    queue.wait_settled(written + 1000)
    queue.close()
    again = {offset: counts for offset, counts in queue.deliveries().items() if counts != [1]}
    queue.check(report, "four workers share one partition, and no record comes twice", again, {})
    queue.check(report, "each record is accepted", queue.accepted(), list(range(written + 1000)))


def lock_timeout(report: Report, admin: Admin, library: Library) -> None:
    queue = Queue(admin, library, "timeout", {LOCK: "2000", "share.delivery.count.limit": "10"})
    queue.write("hold")
    ann = queue.join("ann")
    admin.wait("a worker holds the record", lambda: ann.words("got"))
    bob = queue.join("bob")
    admin.wait("another worker gets it", lambda: bob.words("got"))
    first, second = queue.deliveries()[0][:2]
    report.check(f"{library.name}: a record comes again when its lock has expired", first == 1 < second, str(second))
    # franz-go fetches ahead, so its first worker may have the lock again.
    if error := LOST_LOCK.get(library.name):
        ann.resume()
        outcome = admin.wait("the late acknowledgement ends", lambda: ann.errors() or ann.words("confirmed"))
        report.check(f"{library.name}: the late acknowledgement is refused", error in outcome, str(outcome))
    for worker in (ann, bob):
        worker.resume()
    queue.wait_settled(1)
    queue.close()


def renewal(report: Report, admin: Admin, library: Library) -> None:
    if library.name == "librdkafka":
        return
    queue = Queue(admin, library, "renewal", {LOCK: "4000"})
    queue.write("renew")
    ann = queue.join("ann")
    admin.wait("a worker holds the record", lambda: ann.words("got"))
    bob = queue.join("bob")
    # These take at least one and a half times as long as a lock lasts.
    admin.wait("30 renewals", lambda: len(ann.words("confirmed")) >= 30 or ann.errors())
    ann.resume()
    queue.wait_settled(1)
    queue.close()
    found = set(queue.deliveries()[0]), bob.words("got"), ann.errors(), queue.accepted()
    queue.check(report, "a worker that renews its lock keeps the record", found, ({1}, [], "", [0]))


def compacted_topic(report: Report, admin: Admin, libraries: list[Library]) -> None:
    admin.create_topic("compacted", configs={"cleanup.policy": "compact", **compacted.QUICK})
    records = compacted.write(admin.bootstrap, "compacted", compacted.updates(600, 60, "shared"), "lz4", batch=20)
    left = compacted.survivors(records)
    compacted.wait_left(admin.cluster, "compacted", left)
    for library in libraries:
        queue = Queue(admin, library, "compacted", topic="compacted")
        queue.join("ann")
        queue.wait_settled(len(records))
        queue.close()
        expected = {record.offset: [1] for record in left}
        queue.check(report, "gets what compaction has left, and the gaps are settled", queue.deliveries(), expected)


def transactional_topic(report: Report, admin: Admin, library: Library) -> None:
    """Each transaction has two records and a marker. The first aborts, and the third stays open for a while."""
    committed = Queue(admin, library, "committed", {"share.isolation.level": "read_committed"})
    everything = Queue(admin, library, "uncommitted", topic=committed.topic)
    producer = Producer(admin.config | {"transactional.id": committed.name})
    producer.init_transactions(WITHIN)
    for end in (producer.abort_transaction, producer.commit_transaction, None):
        producer.begin_transaction()
        for _ in range(2):
            producer.produce(committed.topic, "accept")
        producer.flush(WITHIN)
        if end:
            end(WITHIN)
    for queue in (committed, everything):
        queue.join("ann")
    everything.wait_settled(8)
    everything.close()
    everything.check(report, "read_uncommitted gets all records", everything.accepted(), [0, 1, 3, 4, 6, 7])
    admin.wait("the committed records are accepted", committed.accepted)
    during = sorted(committed.deliveries())
    producer.commit_transaction(WITHIN)
    committed.wait_settled(9)
    committed.close()
    found = during, sorted(committed.deliveries())
    committed.check(report, "read_committed gets neither aborted nor open records", found, ([3, 4], [3, 4, 6, 7]))


def leader_killed(report: Report, admin: Admin, libraries: list[Library]) -> None:
    admin.create_topic("stream")
    queues = [Queue(admin, library, "killed", topic="stream") for library in libraries]
    for queue, name in itertools.product(queues, ("ann", "bob")):
        queue.join(name)
    producer = PythonProducer(admin.bootstrap, "stream", map(str, itertools.count()), 50)
    producer.start()

    def wait_accepted(offset: int) -> None:
        admin.wait(f"each group accepts {offset}", lambda: all(max(it.accepted(), default=0) > offset for it in queues))

    again: dict[Queue, list[int]] = {queue: [] for queue in queues}
    before = []
    for _ in range(2):
        wait_accepted(len(producer.acknowledged) + 50)
        victim = admin.cluster.wait_led("stream", 1)[0]
        before += [(queue, queue.accepted(), queue.deliveries()) for queue in queues]
        admin.cluster.brokers[victim].kill()
        wait_accepted(len(producer.acknowledged) + 50)
        admin.restart(victim)
    producer.stop()
    producer.finish(WITHIN)
    for queue in queues:
        queue.wait_settled(len(producer.acknowledged))
        queue.close()
    for queue, accepted, deliveries in before:
        finally_delivered = queue.deliveries()
        again[queue] += [offset for offset in accepted if finally_delivered[offset] != deliveries[offset]]
    for queue in queues:
        written = sorted(record.offset for record in producer.acknowledged)
        queue.check(report, "gets each record, although the leader dies twice", sorted(queue.deliveries()), written)
        queue.check(report, "no accepted record comes again from the next leader", again[queue], [])


def delays(report: Report, admin: Admin, library: Library) -> None:
    """One compressed batch has jobs for now, for soon and for much later."""
    topic, soon_ms, backoff_ms = f"timed-{library.label}", 8000, 1500
    admin.create_topic(topic, configs={"share.delivery.delay.ms": "0"})
    queue = Queue(admin, library, "timed", {"share.retry.backoff.ms": str(backoff_ms)}, topic)
    producer = Producer(admin.config | {"compression.type": "gzip", "linger.ms": 1000})
    producer.list_topics(topic, WITHIN)
    begun = time.time()
    for job, delay_ms in (("retry", soon_ms), ("accept", 0), ("accept", 1_800_000), ("accept", 0)):
        producer.produce(topic, job, "key" * 100, partition=0, timestamp=int(begun * 1000) + delay_ms)
    assert producer.flush(WITHIN) == 0
    ann, lasted = queue.join("ann"), []
    for count in (1, 2):
        admin.wait(f"delivery {count} of the scheduled job", lambda count=count: count in queue.deliveries().get(0, []))
        lasted.append((time.time() - begun) * 1000)
    admin.wait("three jobs are accepted", lambda: len(queue.accepted()) == 3)
    queue.close()
    queue.check(
        report, "gets only the jobs that are due", (queue.deliveries(), ann.errors()), ({0: [1, 2], 1: [1], 3: [1]}, "")
    )
    is_early = [lasted[0] < soon_ms, lasted[1] < soon_ms + backoff_ms]
    queue.check(report, "a job waits for its timestamp, and then for the backoff", is_early, [False, False])


SCENARIOS = [acknowledgements, delays, many_workers, lock_timeout, renewal, transactional_topic]
