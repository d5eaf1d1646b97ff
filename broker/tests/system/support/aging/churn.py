"""What comes and goes under new names each day. Nothing of it is deleted by hand, except the topics."""

from collections.abc import Iterator
from contextlib import contextmanager

from raw_client import Client, Refused, batch
from raw_members import (
    ACCEPT,
    MEMBERSHIP_LOST,
    REJECT,
    ClassicMember,
    ConsumerMember,
    ShareMember,
    TransactionalProducer,
    subscription,
)

EVENTS, PARTITIONS = "events", 6
JOBS = "jobs"
# The numbers for one day. Of the transactions and of the groups of each kind, the first is abandoned.
PRODUCERS, TRANSACTIONS, GROUPS, TOPICS = 25, 10, 4, 3
TOPIC_DAYS = 3
# A broker keeps a record for `retention.ms` or five minutes after its arrival, by its monotonic clock. So retention by
# time needs real seconds, and so do segments. These are about three days.
BRIEF = {"retention.ms": 10_000, "segment.ms": 10_000}
# It lives through the year, and has offsets in each passing topic.
FOLLOWER = "follows-all"
RECORD = [(None, b"an event")]


def prepare(client: Client) -> None:
    client.create_topics([EVENTS], PARTITIONS, BRIEF)
    client.create_topics([JOBS], 1, BRIEF)


def live_a_day(client: Client, day: int, now_ms: int) -> None:
    _producers(client, now_ms)
    _transactions(client, day, now_ms)
    _topics(client, day, now_ms)
    _consumer_groups(client, day)
    _share_groups(client, day, now_ms)


def _name(kind: str, day: int, number: int) -> str:
    return f"{kind}-{day:03}-{number:02}"


def _passing_topics(day: int) -> list[str]:
    return [_name("topic", day, number) for number in range(TOPICS)]


def _producers(client: Client, now_ms: int) -> None:
    for _ in range(PRODUCERS):
        producer = client.ask("InitProducerId", 4, TransactionalId=None)["ProducerId"]
        records = batch(RECORD, now_ms, (producer, 0, 0))
        for partition in range(PARTITIONS):
            client.produce(EVENTS, partition, records)


def _transactions(client: Client, day: int, now_ms: int) -> None:
    for number in range(TRANSACTIONS):
        name = _name("transactional", day, number)
        producer = TransactionalProducer(client, name, timeout_ms=60_000 if number else 3_000)
        producer.write(EVENTS, number % PARTITIONS, RECORD, now_ms)
        if number % 3 == 1:
            producer.commit_offset(name, EVENTS, day)
        if number:
            producer.end(committed=number % 4 != 0)


def _topics(client: Client, day: int, now_ms: int) -> None:
    topics = _passing_topics(day)
    client.create_topics(topics[:1], 2, {"cleanup.policy": "compact"})
    client.create_topics(topics[1:], 2)
    producer = TransactionalProducer(client, _name("loader", day, 0))
    for topic in topics:
        producer.write(topic, 0, [(b"key", b"value")], now_ms)
    producer.end(committed=True)
    client.commit(FOLLOWER, dict.fromkeys(topics, 1))
    if day >= TOPIC_DAYS:
        client.delete_topics(_passing_topics(day - TOPIC_DAYS))


def _consumer_groups(client: Client, day: int) -> None:
    for number in range(GROUPS):
        with _giving_up():
            classic = ClassicMember(client, _name("classic", day, number), subscription(EVENTS))
            classic.join()
            classic.sync()
            modern = ConsumerMember(client, _name("consumer", day, number), [EVENTS, *_passing_topics(day)])
            modern.wait_assigned()
            for member in (classic, modern):
                member.commit(EVENTS, day)
                if number:
                    member.leave()


@contextmanager
def _giving_up() -> Iterator[None]:
    """A member can lose its place when its coordinator moves. It then leaves one more abandoned group."""
    try:
        yield
    except Refused as error:
        if not error.codes <= MEMBERSHIP_LOST:
            raise


def _share_groups(client: Client, day: int, now_ms: int) -> None:
    topics = [JOBS, _passing_topics(day)[1]]
    members = [ShareMember(client, _name("share", day, number), topics) for number in range(GROUPS)]
    for member in members:
        member.wait_assigned()
        member.take()  # The group begins at the end of the topic.
    client.produce(JOBS, 0, batch(RECORD * 5, now_ms))
    for number, member in enumerate(members):
        member.take(ACCEPT if number % 2 else REJECT, wait_ms=1000)
        if number:
            member.leave()
