"""Clients of librdkafka during a cutover from Apache Kafka: share groups, and producers that are not restarted."""

from contextlib import closing, suppress

import pytest
from confluent_kafka import KafkaError, KafkaException, Message, Producer

import linked
from linked import WITHIN, create
from recovery.site import Site
from system.backup.case import Case
from until import until

from .cutover.move import Move
from .cutover.sources import Kafka4, Source
from .cutover.workers import Worker, share_start

DONE = 10
JOBS = 100

pytestmark = [pytest.mark.long, pytest.mark.needs("java", "mvn"), pytest.mark.timeout(900)]


def test_share_group_first(case: Case) -> None:
    kafka, move = _queue_with_backlog(case)
    destination = move.destination
    reported = share_start(kafka.raw_client(), "workers")
    _wait_start(destination, reported)

    with closing(Worker(destination.bootstrap, "workers", "jobs")) as worker:
        _check_delivered(case, worker.settle_through(JOBS - 1), reported, waiting=range(DONE, JOBS))
        _wait_start(destination, JOBS)

        warnings = move.promote("jobs")
        case.check("`promote` names the group that is ahead", any("'workers'" in it for it in warnings), warnings)

        destination.produce("jobs", "new")
        case.same("the promotion repeats no job", worker.settle_through(JOBS), [JOBS])


def test_share_group_last(case: Case) -> None:
    kafka, move = _queue_with_backlog(case)
    with closing(Worker(move.source, "workers", "jobs")) as worker:
        worker.settle_through(JOBS - 1)
    move.write("jobs", 20)
    last = JOBS + 20

    [warning] = move.promote("jobs")
    reported = share_start(kafka.raw_client(), "workers")
    expected = f"share group 'workers' keeps only its start offsets, so up to {last - reported} jobs may run again"
    case.check("`promote` counts the jobs that may run again", warning.startswith(expected), warning)

    move.destination.produce("jobs", "new")

    with closing(Worker(move.destination.bootstrap, "workers", "jobs")) as worker:
        _check_delivered(case, worker.settle_through(last), reported, waiting=range(JOBS, last + 1))


def test_forgotten_producers(case: Case) -> None:
    """If both clusters counted producer ids from 0, the old producers would repeat sequence numbers of the new ones."""
    kafka = Kafka4(case).start()
    create(kafka.bootstrap, "orders", 1)
    forgotten = [Sender(kafka.bootstrap, f"old-{number}") for number in range(3)]
    for sender in forgotten:
        sender.send(3)

    move = Move(case, kafka.bootstrap)
    running = move.start()
    move.link.wait_same("orders")
    move.promote("orders")
    running.kill()

    destination = move.destination
    restarted = [Sender(destination.bootstrap, f"new-{number}") for number in range(4)]
    for sender in restarted:
        sender.send(5)

    # As after a change in DNS, the address of Kafka leads to Flotilla from now on.
    kafka.process.kill()
    destination.stop()
    destination.ports[1]["kafka"] = kafka.port
    destination.start()

    for sender in forgotten:
        sender.send(3)

    stored = destination.values("orders")
    acknowledged = [value for sender in (*forgotten, *restarted) for value in sender.acknowledged]
    case.same("each acknowledged record is stored once", [it for it in acknowledged if stored.count(it) != 1], [])
    case.same("the old producers have continued", [len(sender.acknowledged) for sender in forgotten], [6, 6, 6])


class Sender:
    """An idempotent producer that sends each record in a batch of its own."""

    def __init__(self, bootstrap: str, name: str) -> None:
        settings = {"enable.idempotence": True, "message.timeout.ms": 60_000, "reconnect.backoff.max.ms": 500}
        self._producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0, **settings})
        self._name = name
        self._sent = 0
        self.acknowledged: list[str] = []

    def send(self, count: int) -> None:
        # After a fatal error, librdkafka raises. Such a producer has been told that its records are not stored.
        with suppress(KafkaException, SystemError):
            for _ in range(count):
                self._sent += 1
                self._producer.produce("orders", f"{self._name}-{self._sent}", on_delivery=self._note)
                self._producer.flush(WITHIN)

    def _note(self, error: KafkaError | None, record: Message) -> None:
        if error is None:
            self.acknowledged.append(record.value().decode())


def _queue_with_backlog(case: Case) -> tuple[Source, Move]:
    """A linked topic `jobs`, whose share group `workers` has settled the first jobs at the source."""
    kafka = Kafka4(case).start()
    move = Move(case, kafka.bootstrap)
    create(kafka.bootstrap, "jobs", 1)
    linked.start_share_group(kafka.bootstrap, "workers", "jobs", 0)

    with closing(Worker(kafka.bootstrap, "workers", "jobs")) as worker:
        for settled in (DONE // 2, DONE):
            move.write("jobs", DONE // 2)
            worker.settle_through(settled - 1)
    case.check("Kafka reports progress of the group", share_start(kafka.raw_client(), "workers") > 0)

    move.write("jobs", JOBS - DONE)
    move.start()
    move.link.wait_same("jobs")
    return kafka, move


def _check_delivered(case: Case, delivered: list[int], reported: int, waiting: range) -> None:
    """The start offset that Kafka reports omits the last acknowledgement, so those jobs may be delivered again."""
    case.same("the group gets each waiting job once", [it for it in delivered if it in waiting], list(waiting))
    case.same("and no job before the start offset of the source", [it for it in delivered if it < reported], [])


def _wait_start(site: Site, offset: int) -> None:
    what = f"the share group has reached offset {offset}"
    until(what, lambda: share_start(site.raw_client(), "workers") >= offset, WITHIN, every=0.5)
