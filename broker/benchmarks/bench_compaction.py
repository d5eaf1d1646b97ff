"""Measures how many bytes compaction adds to the replication of three brokers."""

import itertools
import random
import time
from collections.abc import Iterable, Iterator, Sequence

from aiokafka.record.default_records import DefaultRecordBatchBuilder

import compacted
import flow
from beside_kafka import spread
from cleaners import WITHIN, Cleaner, Log
from stage import Stage
from until import until

MIB = 1 << 20
BATCH_RECORDS, VALUE_BYTES = 500, 100
COMPACT = {"cleanup.policy": "compact"}
EAGER = {"segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}
TIMESTAMP = int(time.time() * 1000) - 3_600_000

# Maps the name of a row to a value.
Figures = dict[str, float]


def measure(rounds: int, scale: float) -> str:
    """Returns a table of medians, with the minimum and the maximum in brackets."""
    with Stage("bench") as stage:
        ours = Cleaner(stage)
        measured = [_traffic(ours, _scaled(scale, 500_000), _settling_seconds(scale)) for _ in range(rounds)]

    rows = [f"| {what} | {spread([figures[what] for figures in measured])} |" for what in measured[0]]
    return "\n".join(["| | Flotilla |", "|---|---|", *rows])


def _scaled(scale: float, count: int) -> int:
    return max(1, round(count * scale / BATCH_RECORDS)) * BATCH_RECORDS


def _settling_seconds(scale: float) -> float:
    """Long enough for several passes of a cleaner."""
    return max(25, 75 * min(scale, 1))


def _traffic(ours: Cleaner, keys: int, seconds: float) -> Figures:
    """Updates tables at a steady pace. Each replica gets the produced bytes, and those that the cleaner writes.

    Kafka replicates only the produced bytes. The pace is so slow that the settings decide when a pass is due, and not
    the few seconds for which the cleaner leaves new records alone.
    """
    cases = {
        "steady keys, default settings": (4.5, {}),
        "a table that hardly changes, default settings": (0.45, {}),
        "the same with `min.cleanable.dirty.ratio=0.01` and `segment.ms=1000`": (0.45, EAGER),
        "the same with `max.compaction.lag.ms=10000`": (0.45, {"max.compaction.lag.ms": "10000"}),
    }
    # The first pass runs only if it saves something.
    table = _table(keys, keys // 4)
    # They are built only once. Timestamps ahead of the clock keep them from being overdue when they arrive.
    changes = list(_batches(random.Random(1).choices(range(keys), k=5 * keys), _minutes_ahead(10)))
    orders = itertools.cycle([(2, 3, 1), (3, 1, 2)])
    logs = {name: _filled(ours, next(orders), EAGER, table) for name in cases}
    for log in logs.values():
        ours.alter(log, COMPACT)
    for name, log in logs.items():
        until("the table is clean", lambda: ours.is_clean(log), WITHIN, every=0.25)  # noqa: B023
        ours.alter(log, {"segment.ms": "604800000", "min.cleanable.dirty.ratio": "0.5", **cases[name][1]})
    before = {name: (log.bytes, ours.state(log)) for name, log in logs.items()}
    begin, steps = time.monotonic(), round(seconds * 4)
    for step in range(steps):
        for name, log in logs.items():
            first, end = (round(cases[name][0] * keys / BATCH_RECORDS * nth / steps) for nth in (step, step + 1))
            _send(log, changes[first:end])
        time.sleep(max(0, begin + (step + 1) / 4 - time.monotonic()))
    figures = {}
    for name, log in logs.items():
        state = until("no pass runs", lambda: not (it := ours.state(log))["is-running"] and it, WITHIN)  # noqa: B023
        size, old = before[name]
        # The produced bytes that no pass has covered yet have not had their cost.
        covered = log.bytes - size - state["dirty-bytes"]
        written, passes = (state[what] - old[what] for what in ("written-bytes", "passes"))
        title = f"{name}, {cases[name][0]:g} updates for each of {keys:,} keys in {seconds:g} s"
        figures[f"{title}: replicated bytes per produced byte"] = 1 + (written / covered if passes else 0)
        figures[f"{title}: passes"] = passes
    for log in logs.values():
        ours.delete(log)
    return figures


def _filled(cleaner: Cleaner, replicas: Sequence[int], configs: dict[str, str], batches: Sequence[bytes]) -> Log:
    log = cleaner.create(replicas, configs)
    _send(log, batches)
    return log


def _send(log: Log, batches: Sequence[bytes]) -> None:
    """A new partition may refuse the first batch. A later error ends the benchmark, because the input would differ."""
    rest = batches
    if not log.bytes:
        until("it takes a batch", lambda: flow.write_each(log.topic, batches[:1]), WITHIN, ignoring=flow.Refused)
        rest = batches[1:]
    if rest:
        flow.write_each(log.topic, rest)
    log.bytes += sum(map(len, batches))


def _table(keys: int, updates: int) -> list[bytes]:
    """Each key once, and then updates of random ones, so that the cleaner must rewrite every batch."""
    numbers = itertools.chain(range(keys), random.Random(0).choices(range(keys), k=updates))
    return list(_batches(numbers))


def _batches(keys: Iterable[int], timestamp: int = TIMESTAMP) -> Iterator[bytes]:
    """Whole batches. Keys that do not fill the last one are left out."""
    value, rest = random.Random(0).randbytes(VALUE_BYTES), iter(keys)
    while len(some := list(itertools.islice(rest, BATCH_RECORDS))) == BATCH_RECORDS:
        yield _batch(some, value, timestamp)


def _minutes_ahead(minutes: int) -> int:
    return int(time.time() * 1000) + minutes * compacted.MINUTE_MS


def _batch(keys: list[int], value: bytes, timestamp: int) -> bytes:
    builder = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, MIB)
    for offset, key in enumerate(keys):
        builder.append(offset, timestamp, b"%010d" % key, value, [])
    return bytes(builder.build())
