"""The steps and checks of `link copy-back` that apply to both Apache Kafka and Flotilla as the source."""

from linked import WITHIN, create
from until import until

from .move import Move
from .records import Record, committed, send

TABLE = "users"


def cut_over_table(move: Move, *keys: bytes) -> None:
    """Moves a compacted topic in which each key has the value `old`. Only the destination's cleaner is eager."""
    create(move.source, TABLE, 1, "cleanup.policy=compact")
    send(move.source, TABLE, [Record(b"old", key) for key in keys])
    cut_over(move, TABLE)

    eager = ["segment.ms=100", "min.cleanable.dirty.ratio=0", "delete.retention.ms=100"]
    move.destination.command("topic", "alter", TABLE, "--yes", *(f"--config={it}" for it in eager))


def cut_over(move: Move, topic: str) -> None:
    running = move.start()
    move.link.wait_same(topic)
    move.promote(topic)
    running.kill()


def erase(move: Move, *keys: bytes) -> None:
    """Deletes keys in the destination, and writes the key `busy` until their tombstones have expired."""
    bootstrap = move.destination.bootstrap
    send(bootstrap, TABLE, [Record(None, key) for key in keys])

    def is_erased() -> bool:
        send(bootstrap, TABLE, [Record(b"new", b"busy")])
        return all(record.key not in keys for record in committed(bootstrap, TABLE))

    until("the tombstones expire", is_erased, WITHIN, every=1)


def live_keys(bootstrap: str) -> set[bytes | None]:
    last = {record.key: record.value for record in committed(bootstrap, TABLE)}
    return {key for key, value in last.items() if value is not None}


def check_deleted_keys(move: Move) -> None:
    case = move.case
    cut_over_table(move, b"gone", b"", b"kept", b"\xff\n")
    send(move.destination.bootstrap, TABLE, [Record(b"new", b"young")])
    move.succeed("copy-back")

    # The destination keeps none of the records that the first run has copied.
    erase(move, b"gone", b"", b"\xff\n", b"young")
    before = committed(move.source, TABLE)
    case.same("a dry run counts the deleted keys", move.succeed("copy-back", "--dry-run")["deleted"], 4)
    case.same("and writes nothing", committed(move.source, TABLE), before)

    case.same("the command counts the deleted keys", move.succeed("copy-back")["deleted"], 4)
    case.same("and the source has only the others", live_keys(move.source), {b"kept", b"busy"})

    before = committed(move.source, TABLE)
    move.succeed("copy-back")
    case.same("a repetition writes nothing", committed(move.source, TABLE), before)

    send(move.destination.bootstrap, TABLE, [Record(b"again", b"gone")])
    move.succeed("copy-back")
    case.same("a deleted key can be written again", live_keys(move.source), {b"kept", b"busy", b"gone"})


def check_new_queue(move: Move) -> None:
    move.destination.command("queue", "create", "mail")
    move.destination.command("queue", "send", "mail", "--delay", "7d", "reminder")
    move.destination.command("queue", "send", "mail", "a", "b", "c")
    move.destination.command("queue", "work", "mail", "--count", 3, "--", "true")

    warnings = str(move.succeed("copy-back")["warnings"])
    move.case.same("the scheduled job goes back too", len(committed(move.source, "mail")), 4)
    for warning in ("up to 3 settled jobs of share group 'mail'", "scheduled jobs run immediately"):
        move.case.check(f"the command warns: {warning}", warning in warnings, warnings)
