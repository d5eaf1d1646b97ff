"""What happens between the start of a link and a promotion, with any source. Each mishap notes its remedies."""

from contextlib import closing, suppress

from linked import WITHIN
from raw_members import ShareMember, TransactionalProducer
from recovery.bucket import now_ms
from until import TimedOut, until

from .cutover import judge_promotion, require_verified
from .drill import Drill
from .load import create_topic, read_on
from .names import CREW, EVENTS, JOBS, LEDGER, READS, TABLE
from .outcome import Outcome
from .pipeline import TRANSACTION_TIMEOUT_MS
from .writer import Writer, write

# The manual promises the offsets of a group within ten seconds. A busy machine gets more time.
OFFSETS_WITHIN = 40
DAY_MS = 86_400_000
END_TRANSACTION = "end the open transaction"


def verify_under_load(drill: Drill) -> None:
    drill.work()
    begun_ms = now_ms()
    require_verified(drill, "`verify` passes while producers write")
    drill.recovery_point_ms = begun_ms


def move_consumer_group_first(drill: Drill) -> None:
    group = drill.luck.choice(sorted(READS))
    _stop_at_source(drill, group)
    expected = drill.source.positions(group)
    found = drill.destination.positions(group)
    drill.report.require(f"{group} continues where it has stopped", found == expected, f"{found}, {expected}")

    drill.wait_copied()
    read_on(drill.destination, group, 3)


def move_share_group_first(drill: Drill) -> None:
    _stop_at_source(drill, CREW)
    start = drill.source.positions(CREW)[JOBS, 0].offset

    with closing(drill.destination.raw_client()) as client:
        worker = ShareMember(client, CREW, [JOBS])
        worker.wait_assigned()
        until("the worker gets jobs", lambda: worker.take(wait_ms=500), WITHIN)
        worker.leave()

    first = min(worker.acquired)
    drill.report.require("a share group gets its waiting jobs", first == start, f"from offset {first}, for {start}")


def rehearse_one_topic(drill: Drill) -> None:
    _rehearse(drill)


def rehearse_one_topic_and_delete_it(drill: Drill) -> None:
    drill.delete_copies(_rehearse(drill))


def recreate_topic(drill: Drill) -> None:
    topic = drill.luck.choice((EVENTS, TABLE))
    drill.tell(f"{topic} is deleted and created again")
    drill.halt()
    with drill.link_down(drill.toss()):
        drill.source.delete([topic])
        drill.source.wait_deleted([topic])
        create_topic(drill.source, topic)
        drill.work()
    drill.spoil(topic)


def grow_source(drill: Drill) -> None:
    """The source gets a new topic and a new partition."""
    drill.halt()
    with drill.link_down(drill.toss()):
        topic = drill.name("added")
        drill.source.create(topic, partitions=1)
        write(drill.source, (topic, 0), 10)
        drill.source.add_partition(EVENTS)
        drill.work()


def interrupt_link(drill: Drill) -> None:
    with drill.link_down():
        drill.work(drill.luck.randint(5, 30))


def purge_key(drill: Drill) -> None:
    """While the link is down, the cleaner removes a key together with its tombstone."""
    prefix = drill.name("secret")
    key = f"{prefix}-0"
    write(drill.source, (TABLE, 0), 1, prefix)
    drill.wait_copied()

    def is_purged() -> bool:
        records = drill.source.read(TABLE).partitions[0].records
        return all(record.key != key.encode() for record in records.values())

    with drill.link_down():
        drill.source.configure(TABLE, "delete.retention.ms", 100)
        writer = Writer(drill.source)
        writer.add((TABLE, 0), key, is_tombstone=True)
        writer.flush()
        drill.work()
        until("the cleaner removes the tombstone", is_purged, WITHIN, every=0.5)
        drill.source.configure(TABLE, "delete.retention.ms", DAY_MS)
    drill.spoil(TABLE)


def delete_uncopied_records(drill: Drill) -> None:
    place = (EVENTS, drill.luck.randrange(2))
    drill.wait_copied()
    with drill.link_down():
        drill.work()
        drill.source.trim(place, drill.source.ends([place])[place] - 1)

    if EVENTS not in drill.spoiled:
        drill.missed.add(EVENTS)
    drill.remedies["accept the missed records"] = lambda: drill.accept_flags.extend(("--accept", f"missed:{EVENTS}"))


def delete_copied_records(drill: Drill) -> None:
    place = (EVENTS, drill.luck.randrange(2))
    share = drill.luck.choice((0.5, 1))
    drill.quiesce()

    start = drill.source.starts([place])[place]
    end = drill.source.ends([place])[place]
    with drill.link_down(drill.toss()):
        drill.source.trim(place, start + int(share * (end - start)))


def reset_consumer_group(drill: Drill) -> None:
    _reset(drill, drill.luck.choice(sorted(READS.keys() - drill.moved)))


def reset_share_group(drill: Drill) -> None:
    # A link that was down cannot tell this reset from a share group that has moved first.
    drill.excusable.add(CREW)
    _reset(drill, CREW)


def leave_transaction_open(drill: Drill) -> None:
    """A forgotten producer holds back the ledger's later records."""
    client = drill.source.raw_client()
    producer = TransactionalProducer(client, "forgotten", TRANSACTION_TIMEOUT_MS)
    is_committed = drill.toss()
    producer.write(LEDGER, 0, [(None, drill.name("forgotten").encode())], now_ms())
    drill.work()

    def end() -> None:
        producer.end(is_committed)
        client.close()

    drill.remedies[END_TRANSACTION] = end


def _stop_at_source(drill: Drill, group: str) -> None:
    """The other applications continue. The operator waits for the group's offsets, but only for a limited time."""
    drill.halt()
    drill.moved.add(group)
    drill.excusable.add(group)
    drill.work()

    def is_copied() -> bool:
        return drill.destination.positions(group) == drill.source.positions(group)

    with suppress(TimedOut):
        until(f"the link copies the offsets of {group}", is_copied, OFFSETS_WITHIN, every=0.2)


def _rehearse(drill: Drill) -> str:
    """Promotes one topic, after which the applications continue at the source. Returns the topic."""
    topic = drill.luck.choice([name for name in (EVENTS, TABLE, JOBS) if name not in drill.spoiled])
    drill.quiesce()
    outcome = Outcome.of(drill.link, "promote", "--topics", topic)
    drill.report.require(f"the rehearsal promotes {topic}", outcome.code == 0, str(outcome))
    judge_promotion(drill, outcome, topic)

    drill.spoil(topic)
    drill.work()
    return topic


def _reset(drill: Drill, group: str) -> None:
    drill.quiesce()
    with drill.link_down(drill.toss()):
        starts = drill.source.starts(drill.source.positions(group))
        drill.source.set_positions(group, starts)
    drill.tell(f"{group} is reset to {starts}")
